//! The headers of requests and responses.

use bytes::Bytes;

use crate::api::{Api, Call};
use crate::field::Field;
use crate::form::Form;
use crate::frame::Frame;
use crate::messages::api_versions;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// The fields of a header have the same form in all versions.
const FIXED: Form = Form { version: 0, is_flexible: false };

/// What comes before each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The kind of the request.
    pub key: i16,
    /// Its version.
    pub version: i16,
    /// The response repeats it.
    pub correlation_id: i32,
    /// The name that the client has chosen for itself.
    pub client_id: String,
}

impl RequestHeader {
    /// Reads the header of a frame. The reader is for [`Self::body`].
    ///
    /// # Errors
    /// When the frame begins with no header.
    pub fn decode(frame: Bytes) -> Result<(Self, Reader), DecodeError> {
        let mut reader = Reader::new(frame, FIXED);
        let (key, version, correlation_id) =
            (i16::read(&mut reader)?, i16::read(&mut reader)?, i32::read(&mut reader)?);
        Ok((Self { key, version, correlation_id, client_id: String::read(&mut reader)? }, reader))
    }

    /// Reads the request.
    ///
    /// # Errors
    /// When the rest of the frame is no such request.
    pub fn body<C: Call>(&self, reader: &mut Reader) -> Result<C, DecodeError> {
        reader.form = C::API.form(self.version);
        reader.skip_tagged_fields()?;
        C::read(reader)
    }

    /// The frame of a request with this header.
    pub fn request<C: Call>(&self, request: &C) -> Frame {
        let mut writer = Writer::new(FIXED);
        self.key.write(&mut writer);
        self.version.write(&mut writer);
        self.correlation_id.write(&mut writer);
        self.client_id.write(&mut writer);
        writer.form = C::API.form(self.version);
        writer.put_no_tagged_fields();
        request.write(&mut writer);
        Frame { chunks: writer.into_chunks() }
    }

    /// The frame of the response to the request with this header.
    pub fn response<C: Call>(&self, response: &C::Response) -> Frame {
        let mut writer = Writer::new(C::API.form(self.version));
        self.correlation_id.write(&mut writer);
        if may_have_tags(&C::API) {
            writer.put_no_tagged_fields();
        }
        response.write(&mut writer);
        Frame { chunks: writer.into_chunks() }
    }
}

/// Reads the response to the request with this header.
///
/// # Errors
/// When the frame is no such response.
pub fn decode_response<C: Call>(header: &RequestHeader, frame: Bytes) -> Result<C::Response, DecodeError> {
    let mut reader = Reader::new(frame, C::API.form(header.version));
    if i32::read(&mut reader)? != header.correlation_id {
        return Err(DecodeError::Correlation);
    }
    if may_have_tags(&C::API) {
        reader.skip_tagged_fields()?;
    }
    C::Response::read(&mut reader)
}

/// A client reads the response to `ApiVersions` before it knows which versions the server has.
fn may_have_tags(api: &Api) -> bool {
    api.key != api_versions::Request::API.key
}
