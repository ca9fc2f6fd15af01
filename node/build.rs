//! Gives `securanet --version` the commit that was built, and makes development builds smaller.
//!
//! Development builds have none, or each commit would build the binary again. `SECURANET_COMMIT` names it where there is
//! no git repository; an empty value means none.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Characters of a commit's hash, as in `git log --oneline`, with some to spare.
const LENGTH: usize = 12;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=SECURANET_COMMIT");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = env::var("SECURANET_COMMIT").ok().or_else(|| is_release.then(head).flatten()).unwrap_or_default();
    let commit: String = commit.chars().filter(char::is_ascii_alphanumeric).take(LENGTH).collect();
    let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    let version = if commit.is_empty() { version } else { format!("{version} ({commit})") };
    println!("cargo:rustc-env=SECURANET_VERSION={version}");
    // Unoptimised code has megabytes of relocations. A release keeps their plain form, which every glibc can load.
    if !is_release && loads_packed_relocations() {
        println!("cargo:rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    // It also has megabytes of equal functions, which tests would copy into each image and package.
    if !is_release && links_with_lld() {
        println!("cargo:rustc-link-arg-bins=-Wl,--icf=all");
    }
}

/// Whether rustc uses its own LLD: it does for this target if the toolchain has one, unless flags choose another linker.
fn links_with_lld() -> bool {
    const TARGET: &str = "x86_64-unknown-linux-gnu";
    let has_lld = || {
        let printed = Command::new(env::var_os("RUSTC")?).args(["--print", "sysroot"]).output().ok()?.stdout;
        let root = PathBuf::from(String::from_utf8(printed).ok()?.trim());
        Some(root.join("lib/rustlib").join(TARGET).join("bin/gcc-ld/ld.lld").exists())
    };
    let has_flags = env::var("CARGO_ENCODED_RUSTFLAGS").is_ok_and(|flags| flags.contains("link"));
    let is_default = env::var_os("RUSTC_LINKER").is_none() && !has_flags;
    env::var("TARGET").is_ok_and(|target| target == TARGET) && is_default && has_lld() == Some(true)
}

/// Whether the binary is for this machine, and that has glibc 2.36 or later.
fn loads_packed_relocations() -> bool {
    let version = || {
        let printed = String::from_utf8(Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout).ok()?;
        let mut numbers = printed.trim().strip_prefix("glibc ")?.split('.').map(|number| number.parse::<u32>().ok());
        Some((numbers.next()??, numbers.next()??))
    };
    env::var("HOST").ok() == env::var("TARGET").ok() && version() >= Some((2, 36))
}

/// The commit that is checked out, read without the program git, which cargo does not need either.
fn head() -> Option<String> {
    let root = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR")?).parent()?.to_owned();
    let folder = git_folder(&root.join(".git"))?;
    // Each commit adds a line, also where the branch's own file does not exist yet.
    read(&folder.join("logs/HEAD"));
    let head = read(&folder.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    // Branches of a linked work tree are in the main one's folder.
    let common = read(&folder.join("commondir")).map_or_else(|| folder.clone(), |common| folder.join(common));
    read(&common.join(branch)).or_else(|| {
        let packed = read(&common.join("packed-refs"))?;
        let of_branch =
            |line: &str| line.strip_suffix(branch).and_then(|line| line.strip_suffix(' ')).map(str::to_owned);
        packed.lines().find_map(of_branch)
    })
}

fn git_folder(git: &Path) -> Option<PathBuf> {
    if git.is_dir() {
        return Some(git.to_owned());
    }
    let link = read(git)?;
    Some(git.parent()?.join(link.strip_prefix("gitdir: ")?))
}

fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    println!("cargo:rerun-if-changed={}", path.display());
    Some(text.trim().to_owned())
}
