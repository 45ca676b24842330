//! Who may read the files of a process. A folder store has messages and verifiers of passwords.

use rustix::fs::Mode;
use rustix::process::umask;

/// Makes all files private that the process creates from now on. A umask that already keeps out all users but a group,
/// such as 027, was chosen on purpose and stays.
pub fn narrow_umask() {
    let inherited = umask(Mode::RWXG | Mode::RWXO);
    if inherited.contains(Mode::RWXO) {
        umask(inherited);
    }
}
