//! Builds the answer to a list request by encoding each object as soon as it is found. Keeping thousands of decoded
//! objects in memory at once would scatter them over the manager's heap, which makes a page take twice as long in a
//! large cluster.

use prost::Message;
use tonic::Response;

use crate::encoded::MoreFields;
use crate::v1;

/// The protobuf field number of `objects` in [`v1::ListResponse`].
const OBJECTS_FIELD: u32 = 2;

/// The answer to a [`v1::ListRequest`], with its objects already encoded.
#[derive(Default)]
pub struct EncodedList {
    /// All fields of the answer except for the objects.
    pub answer: v1::ListResponse,
    objects: Vec<u8>,
}

impl EncodedList {
    pub fn push(&mut self, object: &v1::Object) {
        prost::encoding::message::encode(OBJECTS_FIELD, object, &mut self.objects);
    }

    /// Decodes the objects, and returns the complete answer as a client would receive it.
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
