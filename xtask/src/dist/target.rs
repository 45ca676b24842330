//! The systems for which a release can be made, and the tools that each one needs on this machine.

use std::env::consts::{ARCH, OS};
use std::path::Path;
use std::process::Command;

use clap::ValueEnum;

use crate::workspace::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Target {
    #[value(name = "x86_64-unknown-linux-gnu")]
    LinuxAmd64,
    #[value(name = "aarch64-unknown-linux-gnu")]
    LinuxArm64,
    #[value(name = "aarch64-apple-darwin")]
    MacArm64,
}

/// A program that making a release starts.
pub(super) struct Tool {
    pub(super) name: String,
    /// What to install to get it.
    pub(super) source: String,
}

impl Target {
    /// The given target, or else that of this machine. Fails if this machine cannot build for it.
    pub(super) fn choose(given: Option<Self>) -> Result<Self, Failure> {
        let own = Self::value_variants().iter().copied().find(|target| target.is_host());
        let target = given.or(own).ok_or_else(|| Failure(format!("there is no release for {OS} on {ARCH}")))?;
        if target.is_host() || (target.is_linux() && OS == "linux") {
            return Ok(target);
        }
        Err(Failure(format!("a release for `{}` cannot be made on {OS} on {ARCH}", target.triple())))
    }

    pub(super) fn triple(self) -> &'static str {
        match self {
            Self::LinuxAmd64 => "x86_64-unknown-linux-gnu",
            Self::LinuxArm64 => "aarch64-unknown-linux-gnu",
            Self::MacArm64 => "aarch64-apple-darwin",
        }
    }

    pub(super) fn is_linux(self) -> bool {
        self != Self::MacArm64
    }

    /// The processor, as Debian and container images name it.
    pub(super) fn architecture(self) -> &'static str {
        match self {
            Self::LinuxAmd64 => "amd64",
            Self::LinuxArm64 | Self::MacArm64 => "arm64",
        }
    }

    /// For the names of files, such as `linux-arm64`.
    pub(super) fn platform(self) -> String {
        format!("{}-{}", self.system(), self.architecture())
    }

    /// The name of a tool such as `gcc` or `strip` that works on the programs of this target.
    pub(super) fn tool(self, name: &str) -> String {
        if self.is_host() { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.processor()) }
    }

    /// The name of GNU tar. Other kinds cannot make the same bytes twice.
    pub(super) fn tar(self) -> &'static str {
        if self.is_linux() { "tar" } else { "gtar" }
    }

    /// A command that runs a program of this target, in an emulator if this machine has another processor.
    pub(super) fn command(self, program: &Path) -> Command {
        if self.is_host() {
            return Command::new(program);
        }
        let mut emulator = Command::new(self.emulator());
        // Programs that are not static find the C library of the cross compiler there.
        emulator.arg("-L").arg(format!("/usr/{}-linux-gnu", self.processor())).arg(program);
        emulator
    }

    /// All programs that making a release starts.
    pub(super) fn tools(self) -> Vec<Tool> {
        let tool = |name: &str, source: &str| Tool { name: name.to_owned(), source: source.to_owned() };
        if !self.is_linux() {
            return vec![
                tool("git", "Xcode's command line tools"),
                tool(self.tar(), "Homebrew's `gnu-tar`"),
                tool("sha256sum", "Homebrew's `coreutils`"),
            ];
        }
        let debian = |name: &str, package: &str| tool(name, &format!("Debian's package `{package}`"));
        let of_target = |name: &str, package: &str| {
            let cross_package = format!("{package}-{}-linux-gnu", self.processor().replace('_', "-"));
            debian(&self.tool(name), if self.is_host() { package } else { &cross_package })
        };
        let mut tools = vec![
            debian("git", "git"),
            debian(self.tar(), "tar"),
            debian("gzip", "gzip"),
            debian("sha256sum", "coreutils"),
            of_target("gcc", "gcc"),
            of_target("strip", "binutils"),
            of_target("readelf", "binutils"),
            debian("dpkg-deb", "dpkg"),
            debian("buildah", "buildah"),
            tool("helm", "conda-forge's package `kubernetes-helm`"),
        ];
        tools.extend((!self.is_host()).then(|| debian(&self.emulator(), "qemu-user")));
        tools
    }

    fn system(self) -> &'static str {
        if self.is_linux() { "linux" } else { "macos" }
    }

    /// The processor, as Rust, GCC and QEMU name it.
    fn processor(self) -> &'static str {
        match self {
            Self::LinuxAmd64 => "x86_64",
            Self::LinuxArm64 | Self::MacArm64 => "aarch64",
        }
    }

    fn emulator(self) -> String {
        format!("qemu-{}", self.processor())
    }

    fn is_host(self) -> bool {
        self.system() == OS && self.processor() == ARCH
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_takes_the_names_that_cargo_takes() {
        for target in Target::value_variants() {
            assert_eq!(Target::from_str(target.triple(), false), Ok(*target));
        }
    }

    #[test]
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    fn another_processor_needs_a_cross_compiler_and_an_emulator() {
        let names = |target: Target| Vec::from_iter(target.tools().into_iter().map(|tool| tool.name));
        for name in ["aarch64-linux-gnu-gcc", "aarch64-linux-gnu-strip", "qemu-aarch64"].map(str::to_owned) {
            assert!(names(Target::LinuxArm64).contains(&name) && !names(Target::LinuxAmd64).contains(&name), "{name}");
        }
        assert_eq!(Target::choose(None).unwrap(), Target::LinuxAmd64);
        assert!(Target::choose(Some(Target::MacArm64)).is_err());
    }
}
