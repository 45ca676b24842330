//! A last step that gives each row another form than JSON.

use liftbridge_types::Header;

/// Replaces the value of a row. The row's key is taken before.
pub type RowEncoder = Box<dyn FnMut(JsonRow<'_>) -> Result<(), RowFault> + Send + Sync>;

/// A row whose value is JSON.
#[derive(Debug)]
pub struct JsonRow<'a> {
    /// That JSON.
    pub value: &'a mut Vec<u8>,
    /// The row's own headers.
    pub headers: &'a mut Vec<Header>,
    /// The decimal sign of CSV. `None` if `1.234` could mean two numbers.
    pub decimal_sign: Option<u8>,
}

/// Why a row is bad.
#[derive(Debug)]
pub struct RowFault {
    /// The column or field, if the fault is in one.
    pub column: Option<String>,
    /// What is wrong.
    pub reason: String,
}
