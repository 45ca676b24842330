//! The number of this release, and the Git commit that it was built from.
//!
//! In a build for users, this crate is compiled again after each commit, and so is every package that uses it. So only
//! the three programs use it, and they pass the values down.

/// The variable `SOURCE_REVISION` of the build, or else the first eight digits of the commit. A build with debug
/// assertions has `dev` in their place. It is `None` if any other build had neither that variable nor Git.
pub const REVISION: Option<&str> = option_env!("BUILT_REVISION");

/// The release and the commit, as `--version` prints them: `0.1.3 (1a2b3c4d)`.
pub const VERSION: &str = env!("BUILT_VERSION");
