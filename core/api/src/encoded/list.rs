//! Builds the answer to a list request by encoding each object as soon as it is found. Keeping thousands of decoded
//! objects in memory at once would scatter them over the manager's heap, which makes a page take twice as long in a
//! large cluster.

use prost::Message;
use tonic::Response;

use crate::encoded::PreEncodedFields;
use crate::v1;

/// The protobuf field number of `objects` in [`v1::ListResponse`].
const OBJECTS_FIELD: u32 = 2;

/// The answer to a [`v1::ListRequest`], with its objects already encoded.
#[derive(Default)]
pub struct EncodedList {
    /// All fields of the answer except for the objects.
    pub answer: v1::ListResponse,
    encoded_objects: Vec<u8>,
}

impl EncodedList {
    pub fn push(&mut self, object: &v1::Object) {
        prost::encoding::message::encode(OBJECTS_FIELD, object, &mut self.encoded_objects);
    }

    /// Decodes the objects, and returns the complete answer as a client would receive it.
    pub fn decode(mut self) -> v1::ListResponse {
        self.answer.merge(self.encoded_objects.as_slice()).expect("only objects are encoded here");
        self.answer
    }
}

impl From<EncodedList> for Response<v1::ListResponse> {
    /// Builds a response whose message has no objects yet. They are already encoded, so they are attached as an
    /// extension. The server merges those bytes into the encoded message, and the client receives one complete list.
    fn from(list: EncodedList) -> Self {
        let mut response = Self::new(list.answer);
        response.extensions_mut().insert(PreEncodedFields(list.encoded_objects));
        response
    }
}
