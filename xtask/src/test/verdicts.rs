//! Pass criteria of the labs, applied to the line of JSON that each prints last.

use super::report::Done;
use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

/// The longest median gap of the demo's failovers. Debug builds on two cores take about a fifth of it.
const DEMO_GAP_MS_MAX: f64 = 500.0;

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let found = value.pointer(pointer).and_then(Value::as_f64);
    found.with_context(|| format!("no number at {pointer} in {value}"))
}

pub(super) fn demo(value: &Value) -> Result<Done> {
    let sessions = number(value, "/sessions/pppoe")? + number(value, "/sessions/dhcp")?;
    let (kept, owners) = (number(value, "/kept")?, number(value, "/owners_on_wire_max")?);
    ensure!(kept >= sessions, "kept {kept} of {sessions} sessions");
    ensure!((1.0..2.0).contains(&owners), "{owners} nodes were active on the wire at once");
    let kill = (number(value, "/gap_ms/kill/p50")?, number(value, "/gap_ms/kill/max")?);
    let planned = (number(value, "/gap_ms/planned/p50")?, number(value, "/gap_ms/planned/max")?);
    // One failover may meet a stall of the host, so only the median is bounded.
    let median = kill.0.max(planned.0);
    ensure!(median <= DEMO_GAP_MS_MAX, "the median gap is {median} ms, above {DEMO_GAP_MS_MAX} ms");
    Ok(Done::Passed(format!(
        "kept {kept}/{sessions}, gap p50/max: kill {}/{} ms, planned {}/{} ms",
        kill.0, kill.1, planned.0, planned.1
    )))
}

pub(super) fn check_counts(value: &Value) -> Result<Done> {
    let ok = number(value, "/ok")?;
    let failed = number(value, "/failed")?;
    let skipped = number(value, "/skipped")?;
    ensure!(failed < 1.0, "{failed} checks failed");
    if ok < 1.0 && skipped >= 1.0 {
        return Ok(Done::Skipped("every check was skipped".into()));
    }
    ensure!(ok >= 1.0, "no checks ran");
    let seed = value["seed"].as_u64().map(|seed| format!(", seed {seed}")).unwrap_or_default();
    Ok(Done::Passed(format!("{ok} checks, {skipped} skipped{seed}")))
}

pub(super) fn hardware(value: &Value) -> Result<Done> {
    crate::hardware::verdict(value).map(Done::Passed)
}

pub(super) fn policy(value: &Value) -> Result<Done> {
    let checks = value.get("checks").and_then(Value::as_array).context("no checks")?;
    let (failed, owners) = (number(value, "/failed")?, number(value, "/owners_on_wire_max")?);
    ensure!(!checks.is_empty() && failed < 1.0, "{failed} of {} checks failed", checks.len());
    ensure!((1.0..2.0).contains(&owners), "{owners} nodes were active on the wire at once");
    Ok(Done::Passed(format!("{} checks before and after a takeover", checks.len())))
}

pub(super) fn radius(value: &Value) -> Result<Done> {
    if let Some(reason) = value.get("skipped").and_then(Value::as_str) {
        return Ok(Done::Skipped(reason.to_owned()));
    }
    let checks = value.get("checks").and_then(Value::as_array).context("no checks")?;
    let failed = number(value, "/failed")?;
    ensure!(!checks.is_empty() && failed < 1.0, "{failed} of {} checks failed", checks.len());
    Ok(Done::Passed(format!("{} checks with FreeRADIUS", checks.len())))
}

pub(super) fn storm(value: &Value) -> Result<Done> {
    let [clients, leaders, owners] = [
        number(value, "/clients")?,
        number(value, "/leader_changes")?,
        number(value, "/owner_changes")?,
    ];
    ensure!(leaders + owners < 1.0, "{leaders} leader changes, {owners} failovers");
    let (dial, redial) = (number(value, "/dial/per_s")?, number(value, "/redial/per_s")?);
    Ok(Done::Passed(format!("{clients} at once: {dial} logins/s, {redial} on reconnect")))
}

/// The lab itself fails if too many accepts are wasted.
pub(super) fn slow_radius(value: &Value) -> Result<Done> {
    let accepts = number(value, "/accepts")?;
    let online = number(value, "/online")?;
    Ok(Done::Passed(format!("{online} subscribers online after {accepts} accepts")))
}

pub(super) fn soak(value: &Value) -> Result<Done> {
    if let Some(reason) = value.get("skipped").and_then(Value::as_str) {
        return Ok(Done::Skipped(reason.to_owned()));
    }
    for count in ["/false_warnings", "/takeovers", "/lost"] {
        ensure!(number(value, count)? < 1.0, "{count} is not 0 in {value}");
    }
    let minutes = number(value, "/minutes")?;
    let growth = number(value, "/rss_growth_percent")?;
    Ok(Done::Passed(format!("{minutes} minutes, memory {growth:+} % after the warm-up")))
}

pub(super) fn setup(value: &Value) -> Result<Done> {
    let (pppoe, dhcp) = (number(value, "/pppoe_per_s")?, number(value, "/dhcp_per_s")?);
    ensure!(
        pppoe >= 1.0 && dhcp >= 1.0,
        "{pppoe} PPPoE logins and {dhcp} DHCP exchanges per second"
    );
    Ok(Done::Passed(format!("{pppoe} PPPoE logins/s, {dhcp} DHCP exchanges/s by perfdhcp")))
}

pub(super) fn chaos(value: &Value) -> Result<Done> {
    let (faults, violations) = (number(value, "/faults")?, number(value, "/violations")?);
    let seed = value.get("seed").context("no seed")?;
    ensure!(violations < 1.0, "{violations} violations with seed {seed}");
    ensure!(faults >= 1.0, "no fault was injected with seed {seed}");
    let recovery = number(value, "/recovery_ms/max")?;
    let skipped = value.get("skipped").and_then(Value::as_object).cloned().unwrap_or_default();
    let without = match skipped.keys().map(String::as_str).collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => none,
        kinds => format!(", without {kinds}"),
    };
    let text = format!("{faults} faults{without}, recovery at most {recovery} ms, seed {seed}");
    Ok(Done::Passed(text))
}

pub(super) fn install(value: &Value) -> Result<Done> {
    if let Some(reason) = value.get("skipped").and_then(Value::as_str) {
        return Ok(Done::Skipped(format!("built, but not installed: {reason}")));
    }
    let (machines, kept) = (number(value, "/machines")?, number(value, "/kept")?);
    ensure!(kept >= 1.0, "no session was kept");
    Ok(Done::Passed(format!("{machines} machines with systemd, {kept} sessions kept")))
}

pub(super) fn interrupted(value: &Value) -> Result<Done> {
    let times = number(value, "/interrupted")?;
    ensure!(times >= 1.0, "nothing was interrupted");
    Ok(Done::Passed(format!("{times} interrupted labs left nothing behind")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn demo_fails_on_a_lost_session_two_active_nodes_or_a_long_gap() {
        let line = |kept: u32, owners: u32| {
            let gap = json!({"p50": 12.5, "max": 40});
            json!({"sessions": {"pppoe": 2, "dhcp": 3}, "kept": kept,
                   "gap_ms": {"kill": gap, "planned": gap}, "owners_on_wire_max": owners})
        };
        let good = demo(&line(5, 1)).unwrap();
        let Done::Passed(text) = good else { panic!("skipped") };
        assert!(text.starts_with("kept 5/5, gap p50/max: kill 12.5/40 ms"), "{text}");
        for (kept, owners) in [(4, 1), (5, 2), (5, 0)] {
            assert!(demo(&line(kept, owners)).is_err(), "kept {kept}, {owners} owners");
        }
        let mut slow = line(5, 1);
        slow["gap_ms"]["kill"]["p50"] = json!(3000);
        assert!(demo(&slow).is_err());
        assert!(demo(&json!({})).is_err());
    }

    #[test]
    fn policy_run_fails_if_a_check_failed_or_none_ran() {
        let line = |failed: u32, owners: u32, checks: usize| {
            let row = json!({"check": "x", "before": "ok", "after": "ok"});
            json!({"checks": vec![row; checks], "failed": failed, "owners_on_wire_max": owners})
        };
        let good = policy(&line(0, 1, 9)).unwrap();
        assert!(
            matches!(good, Done::Passed(text) if text.starts_with("9 checks before and after"))
        );
        for (failed, owners, checks) in [(1, 1, 9), (0, 2, 9), (0, 1, 0)] {
            assert!(policy(&line(failed, owners, checks)).is_err());
        }
    }

    #[test]
    fn storm_fails_on_a_leader_change_or_failover() {
        let line = |leaders: u32, owners: u32| {
            let round = json!({"per_s": 900});
            json!({"clients": 5000, "leader_changes": leaders, "owner_changes": owners,
                   "dial": round, "redial": round})
        };
        assert!(storm(&line(0, 0)).is_ok());
        assert!(storm(&line(1, 0)).is_err());
        assert!(storm(&line(0, 1)).is_err());
    }

    #[test]
    fn soak_fails_on_a_false_warning_a_takeover_or_a_loss() {
        let good = json!({"minutes": 12, "false_warnings": 0, "takeovers": 0, "lost": 0,
                          "rss_growth_percent": 1.5});
        assert!(matches!(soak(&good), Ok(Done::Passed(text)) if text.contains("+1.5 %")));
        for count in ["false_warnings", "takeovers", "lost"] {
            let mut bad = good.clone();
            bad[count] = json!(1);
            assert!(soak(&bad).is_err(), "{count}");
        }
    }

    #[test]
    fn a_radius_run_without_freeradius_is_skipped_and_one_without_checks_fails() {
        let skipped = radius(&json!({"skipped": "no freeradius"})).unwrap();
        assert!(matches!(skipped, Done::Skipped(text) if text == "no freeradius"));
        let check = json!({"check": "x", "error": null});
        assert!(radius(&json!({"checks": [check], "failed": 0})).is_ok());
        assert!(radius(&json!({"checks": [check], "failed": 1})).is_err());
        assert!(radius(&json!({"checks": [], "failed": 0})).is_err());
    }

    #[test]
    fn chaos_with_a_violation_or_without_a_fault_fails() {
        let line = |faults: u32, violations: u32| json!({"seed": u64::MAX, "faults": faults, "violations": violations, "recovery_ms": {"p50": 1, "max": 2}});
        let good = chaos(&line(9, 0)).unwrap();
        assert!(matches!(good, Done::Passed(text) if text.ends_with("seed 18446744073709551615")));
        let mut without = line(9, 0);
        without["skipped"] = json!({"clock": "the package libfaketime is missing"});
        let passed = chaos(&without).unwrap();
        assert!(
            matches!(passed, Done::Passed(text) if text.starts_with("9 faults, without clock, recovery"))
        );
        assert!(chaos(&line(9, 1)).is_err());
        assert!(chaos(&line(0, 0)).is_err());
    }

    #[test]
    fn lab_fails_if_a_check_failed_or_none_ran() {
        let line =
            |ok: u32, failed: u32| json!({"ok": ok, "failed": failed, "skipped": 1, "seconds": 60});
        let passed = check_counts(&line(40, 0)).unwrap();
        assert!(matches!(passed, Done::Passed(text) if text == "40 checks, 1 skipped"));
        assert!(check_counts(&line(40, 1)).is_err());
        assert!(matches!(check_counts(&line(0, 0)), Ok(Done::Skipped(_))));
        assert!(check_counts(&json!({"ok": 0, "failed": 0, "skipped": 0})).is_err());
        assert!(check_counts(&json!({})).is_err());
    }

    #[test]
    fn install_that_cannot_run_counts_as_skipped() {
        let skipped = install(&json!({"skipped": "no systemd"})).unwrap();
        assert!(matches!(skipped, Done::Skipped(text) if text.ends_with("no systemd")));
        let good = install(&json!({"machines": 3, "kept": 2})).unwrap();
        assert!(matches!(good, Done::Passed(_)));
        assert!(install(&json!({"machines": 3, "kept": 0})).is_err());
        assert!(install(&json!({})).is_err());
    }
}
