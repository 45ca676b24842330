//! The Liftbridge server program.

fn main() -> std::process::ExitCode {
    liftbridge_server::run(std::env::args_os())
}
