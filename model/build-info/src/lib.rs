//! Macros that put the version and the source commit into a binary.
//!
//! The commit is `TANDEM_COMMIT` if that is set, or else git's `HEAD`. Uncommitted changes do not show.
//!
//! A crate that calls a macro is compiled again after each commit, so only binaries may. A build script would rebuild
//! its package's library and all tests too.

use proc_macro::TokenStream;
use std::env;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Expands to the commit, an `Option<&'static str>`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    expand(|commit| format!("{commit:?}"))
}

/// Expands to the text for `--version`, such as `0.4.0 (820656aa)`. It lacks the commit if that is unknown.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    expand(|commit| {
        let suffix = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
        format!("concat!(env!(\"CARGO_PKG_VERSION\"), {suffix:?})")
    })
}

/// Expands to the time of the source in Unix seconds, an `Option<u64>`: `SOURCE_DATE_EPOCH`, or else the time of `HEAD`.
///
/// The macro asks git itself, because setting that variable for each commit would compile the C libraries again.
#[proc_macro]
pub fn source_date_s(_: TokenStream) -> TokenStream {
    let given = env::var("SOURCE_DATE_EPOCH").ok();
    let date = given.or_else(|| commit_time(&workspace_root()));
    let date_s = date.and_then(|date| date.parse::<u64>().ok());
    expand(|_| format!("const _: Option<&str> = option_env!(\"SOURCE_DATE_EPOCH\"); {date_s:?}"))
}

fn workspace_root() -> PathBuf {
    PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("..")
}

/// Whether `root` is a git checkout. An archive may be unpacked inside another repository.
fn is_checkout(root: &Path) -> bool {
    root.join(".git").exists()
}

fn commit_time(root: &Path) -> Option<String> {
    if !is_checkout(root) {
        return None;
    }
    git(root, &["log", "-1", "--format=%ct"])
}

/// Returns a block whose value is `expression`, and whose unused constants tell cargo when to compile it again.
fn expand(expression: impl Fn(Option<&str>) -> String) -> TokenStream {
    let code = match Source::find(&workspace_root(), env::var("TANDEM_COMMIT").ok()) {
        Ok(source) => {
            let mut code = "const _: Option<&str> = option_env!(\"TANDEM_COMMIT\");".to_owned();
            for file in source.files.iter().filter_map(|file| file.to_str()) {
                let _infallible = write!(code, "const _: &[u8] = include_bytes!({file:?});");
            }
            format!("{{ {code} {} }}", expression(source.commit.as_deref()))
        }
        Err(why) => format!("compile_error!({why:?})"),
    };
    code.parse().expect("every inserted string is escaped")
}

/// The commit of a source tree.
#[derive(Debug, Default, PartialEq, Eq)]
struct Source {
    commit: Option<String>,
    /// The files of which one changes with the commit.
    files: Vec<PathBuf>,
}

impl Source {
    /// Returns the `given` commit, or else that of the repository at `root`.
    fn find(root: &Path, given: Option<String>) -> Result<Self, String> {
        if let Some(commit) = given.filter(|commit| !commit.is_empty()) {
            // It becomes part of a metric label and of the Debian version.
            if !commit.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                return Err(format!("TANDEM_COMMIT is {commit:?}; use only letters and digits"));
            }
            return Ok(Self { commit: Some(commit), files: Vec::new() });
        }
        if !is_checkout(root) {
            return Ok(Self::default());
        }
        // A packed branch has no file of its own, and the reflog can be turned off.
        let branch = git(root, &["symbolic-ref", "--quiet", "HEAD"]);
        let files = ["HEAD", "logs/HEAD"]
            .into_iter()
            .chain(branch.as_deref())
            .filter_map(|name| git(root, &["rev-parse", "--git-path", name]))
            .filter_map(|path| root.join(path).canonicalize().ok());
        Ok(Self { commit: git(root, &["rev-parse", "--short=8", "HEAD"]), files: files.collect() })
    }
}

/// Returns git's output, or `None` if it is missing or fails.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    // The checkout may belong to another user, whose code is being built anyway.
    git.current_dir(root).args(["-c", "safe.directory=*"]).args(arguments);
    let output = git.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(root: &Path, command: &str) -> String {
        let settings = "-c user.name=a -c user.email=a@example.net -c commit.gpgsign=false";
        git(root, &Vec::from_iter(settings.split(' ').chain(command.split(' ')))).unwrap()
    }

    /// A temporary repository with one commit. The crate `tempfile` would be compiled again for a macro's tests.
    struct Repository(PathBuf);

    impl Repository {
        fn new(test: &str) -> Self {
            let dir =
                std::env::temp_dir().join(format!("build-info-{test}-{}", std::process::id()));
            std::fs::create_dir(&dir).unwrap();
            run(&dir, "init");
            run(&dir, "commit --allow-empty -m first");
            Self(dir)
        }

        fn path(&self) -> &Path {
            &self.0
        }
    }

    impl Drop for Repository {
        fn drop(&mut self) {
            std::fs::remove_dir_all(&self.0).unwrap();
        }
    }

    #[test]
    fn every_change_of_the_commit_changes_a_listed_file() {
        let dir = Repository::new("changes");
        let root = dir.path();
        for (preparation, change) in [
            ("status", "commit --allow-empty -m second"),
            ("pack-refs --all", "commit --allow-empty -m third"),
            ("status", "checkout --detach HEAD~"),
        ] {
            run(root, preparation);
            let before = Source::find(root, None).unwrap();
            let read = || Vec::from_iter(before.files.iter().map(|file| std::fs::read(file).ok()));
            let contents = read();
            run(root, change);
            assert_ne!(read(), contents, "{change}");
            let commit = Source::find(root, None).unwrap().commit.unwrap();
            assert_eq!(commit, run(root, "rev-parse HEAD")[..8], "{change}");
        }
    }

    #[test]
    fn an_archive_has_only_the_given_commit_even_inside_a_repository() {
        let dir = Repository::new("archive");
        let archive = dir.path().join("tandem");
        std::fs::create_dir(&archive).unwrap();
        let commit = |given: &str| Source::find(&archive, Some(given.into())).map(|s| s.commit);
        assert_eq!(Source::find(&archive, None), Ok(Source::default()));
        assert_eq!(commit(""), Ok(None));
        assert_eq!(commit_time(&archive), None);
        assert!(commit_time(dir.path()).unwrap().parse::<u64>().is_ok());
        assert_eq!(commit("820656aa"), Ok(Some("820656aa".into())));
        assert!(commit("a\"b").unwrap_err().contains("letters and digits"));
    }
}
