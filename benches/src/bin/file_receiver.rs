//! Runs the program that receives a plain copy. Its only argument names the file for the received data.

use liftbridge_benches::file_receiver;

fn main() -> Result<(), liftbridge_benches::Failure> {
    let file = std::env::args_os().nth(1).ok_or("usage: file-receiver FILE")?;
    file_receiver::run(file.as_ref())
}
