//! Runs the controller of `bpf/shared_limits.h` in virtual time, with more members than a lab can have.

#![expect(clippy::unwrap_used, reason = "a test; the lint only exempts functions marked as tests")]

use std::process::Command;

const SOURCE: &str = env!("CARGO_MANIFEST_DIR");
const PROGRAM: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/limit-control");

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_limit_settles_at_its_rate_with_few_or_many_members() {
    let mut clang = Command::new(std::env::var("CLANG").unwrap_or_else(|_| "clang".to_owned()));
    clang.current_dir(SOURCE).args(["-O2", "-Ibpf", "-include", "tests/limit_control/common.h"]);
    output(clang.args(["tests/limit_control/simulation.c", "-lm", "-o", PROGRAM]));
    for row in [
        // The limit, the members, their plan, their guarantee and their traffic, in kbit/s. TCP has a round trip in ms instead.
        "8000 40 5000 0 constant 300",
        "8000 40 5000 0 poisson 300",
        "8000 40 5000 0 tcp 20",
        "20000 100 20000 0 poisson 1000",
        "100000 20 50000 0 constant 20000",
        "100000 20 50000 0 tcp 20",
        "100000 200 100000 0 poisson 600",
        "100000 500 50000 0 tcp 20",
        "100000 1000 50000 0 constant 150",
        "100000 1000 50000 0 poisson 200",
        "10000 1 50000 0 tcp 20",
        "1000 4 10000 0 tcp 20",
        "512 1 10000 0 tcp 20",
        // These send in bursts, between retransmission timeouts.
        "3000 3 4000 0 tcp 3",
        "8000 40 5000 0 tcp 0.3",
        // The guarantees exceed the limit.
        "1000 2 3000 2000 constant 4000",
        "2000 5 3000 1000 constant 4000",
        "10000 8 10000 3000 constant 6000",
    ] {
        let text = output(Command::new(PROGRAM).args(row.split(' ')));
        let figures =
            Vec::from_iter(text.split_whitespace().map(|figure| figure.parse::<f64>().unwrap()));
        let [utilisation, worst_second, fairness, light_losses] = figures.try_into().unwrap();
        assert!((0.9..=1.02).contains(&utilisation) && worst_second > 0.5, "{row}: {text}");
        assert!(fairness >= 0.95 && light_losses < 1.0, "{row}: {text}");
    }
}
