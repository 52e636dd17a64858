//! The program `bngctl`. Only this file knows the commit, so that a new commit does not compile the library again.

fn main() -> std::process::ExitCode {
    cli::main(build_info::version!())
}
