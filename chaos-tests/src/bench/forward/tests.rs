use super::*;

/// `measure` fails unless every packet arrives through every gateway with the right addresses.
#[test]
fn every_gateway_forwards_every_packet_both_ways() {
    if !nix::unistd::geteuid().is_root() {
        println!("SKIPPED: not root");
        return;
    }
    let args = ForwardArgs {
        rounds: 1,
        packets: 200,
        subscribers: 300,
        provider: 300,
        routes: 0,
        json: true,
    };
    // Use a separate thread, because `measure` changes its namespaces.
    let report = std::thread::spawn(move || measure(&args)).join().unwrap().unwrap();
    let report = serde_json::to_value(report).unwrap();
    let keys = |value: &serde_json::Value| value.as_object().unwrap().len();
    assert_eq!((keys(&report), keys(&report["ns"]), keys(&report["ratio_vs_plain"])), (3, 18, 2));
    assert_eq!(report["provider_fast_percent"], 100.0);
}

#[test]
fn the_median_is_the_middle_value() {
    assert_eq!(median(&mut [3.0, 1.0, 2.0]).to_bits(), 2.0_f64.to_bits());
    assert_eq!(median(&mut []).to_bits(), 0.0_f64.to_bits());
}
