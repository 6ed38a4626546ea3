//! Encodes the objects of a list one by one, as they are found. Thousands of objects that exist at once would fill the
//! gaps all over a manager's heap, so that a page would take twice as long in a large cluster.

use prost::Message;
use tonic::Response;

use crate::encoded::MoreFields;
use crate::v1;

/// The number of the field `objects` in [`v1::ListResponse`].
const OBJECTS: u32 = 2;

/// The answer to a [`v1::ListRequest`].
#[derive(Default)]
pub struct EncodedList {
    /// The fields other than the objects.
    pub answer: v1::ListResponse,
    objects: Vec<u8>,
}

impl EncodedList {
    pub fn push(&mut self, object: &v1::Object) {
        prost::encoding::message::encode(OBJECTS, object, &mut self.objects);
    }

    /// The answer as a client receives it.
    pub fn decode(mut self) -> v1::ListResponse {
        self.answer.merge(self.objects.as_slice()).expect("only objects are encoded here");
        self.answer
    }
}

impl From<EncodedList> for Response<v1::ListResponse> {
    fn from(list: EncodedList) -> Self {
        let mut response = Self::new(list.answer);
        response.extensions_mut().insert(MoreFields(list.objects));
        response
    }
}
