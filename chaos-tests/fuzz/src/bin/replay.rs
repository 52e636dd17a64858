//! Replays each target's corpus and mutations of it, on stable Rust without a fuzzer.
//!
//! A failing input is written to `artifacts/<target>/`, as `cargo fuzz` does. Add it to the corpus once the bug is
//! fixed.

use anyhow::{Context as _, Result, bail};
use fuzz::{Mutator, TARGETS, Target};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str = "usage: replay [--mutations N] [--seed S] [TARGET]...";

struct Args {
    mutations: u32,
    seed: u64,
    targets: Vec<String>,
}

fn main() -> ExitCode {
    let outcome = parse(std::env::args().skip(1)).and_then(|args| run(&args));
    match outcome {
        Ok(0) => ExitCode::SUCCESS,
        Ok(failed) => {
            eprintln!("replay: {failed} inputs failed");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("replay: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Args> {
    let mut args = Args { mutations: 20_000, seed: 1, targets: Vec::new() };
    while let Some(word) = words.next() {
        let mut number = || -> Result<u64> {
            let value = words.next().context(USAGE)?;
            value.parse().with_context(|| format!("{word} {value}"))
        };
        match word.as_str() {
            "--mutations" => args.mutations = u32::try_from(number()?)?,
            "--seed" => args.seed = number()?,
            flag if flag.starts_with('-') => bail!(USAGE),
            target => args.targets.push(target.to_owned()),
        }
    }
    let known = |name: &String| TARGETS.iter().any(|(n, _)| n == name);
    match args.targets.iter().find(|name| !known(name)) {
        Some(name) => {
            let all: Vec<&str> = TARGETS.iter().map(|(n, _)| *n).collect();
            bail!("no target {name}; there are {}", all.join(", "))
        }
        None => Ok(args),
    }
}

fn run(args: &Args) -> Result<usize> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut failed = 0;
    for target in TARGETS {
        let (name, _) = target;
        if args.targets.is_empty() || args.targets.iter().any(|t| t == name) {
            failed += replay(target, root, args)?;
        }
    }
    Ok(failed)
}

/// Returns the number of failed inputs. Mutation stops at the first failure.
fn replay(target: &Target, root: &Path, args: &Args) -> Result<usize> {
    let (name, _) = target;
    let corpus = corpus(&root.join("corpus").join(name))?;
    if corpus.is_empty() {
        bail!("the corpus of {name} is empty");
    }
    let mut failed = 0;
    for (file, input) in &corpus {
        if !survives(target, input) {
            eprintln!("{name}: {} fails", file.display());
            failed += 1;
        }
    }
    let inputs: Vec<Vec<u8>> = corpus.into_iter().map(|(_, input)| input).collect();
    let mut mutator = Mutator::new(args.seed);
    for n in 0..args.mutations {
        let input = mutator.input(&inputs);
        if !survives(target, &input) {
            let saved = save(&root.join("artifacts").join(name), args.seed, n, &input)?;
            eprintln!(
                "{name}: mutation {n} of seed {} fails, saved as {}",
                args.seed,
                saved.display()
            );
            return Ok(failed + 1);
        }
    }
    println!("{name}: {} corpus inputs and {} mutations", inputs.len(), args.mutations);
    Ok(failed)
}

fn survives((_, target): &Target, input: &[u8]) -> bool {
    catch_unwind(AssertUnwindSafe(|| target(input))).is_ok()
}

/// Reads the files of a directory, sorted by name.
fn corpus(dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let at = || dir.display().to_string();
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).with_context(at)? {
        let path = entry.with_context(at)?.path();
        let input = fs::read(&path).with_context(at)?;
        files.push((path, input));
    }
    files.sort();
    Ok(files)
}

fn save(dir: &Path, seed: u64, n: u32, input: &[u8]) -> Result<PathBuf> {
    let path = dir.join(format!("seed-{seed}-mutation-{n}"));
    fs::create_dir_all(dir).and_then(|()| fs::write(&path, input))?;
    Ok(path)
}
