//! How far a tool has read a log.

/// What a tool tells its caller while it reads all bytes of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The tool begins to read so many bytes. It begins again if a server has replaced files meanwhile.
    Total(u64),
    /// It has read so many more.
    Read(u64),
}
