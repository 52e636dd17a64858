//! Compares a customer file with the existing customers.

mod devices;

use super::{Change, exists, name_to_store, record};
use crate::subscribers::limits::survey::Survey;
use api::types::FieldError;
use api::types::import::{ImportQuestion, ImportReport};
use api::types::local_user::{LocalUser, LocalUserRequest, UserState};
use context::settings::{limit_tree, running};
use import::customer_file::{
    CustomerFile, CustomerRow, Field, PresentColumns, RowErrors, fill_missing, question,
    state_answers,
};
use import::libreqos::{guarantee_plan, is_guarantee_plan};
use model::{MacAddr, Rate, Secret, Subscriber};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Rows between two reports of progress.
const PROGRESS_ROWS: usize = 1000;
/// Maximum number of plans to ask about.
const DEBTORS_PLANS_MAX: usize = 20;

/// The changes that an import would make.
#[derive(Default)]
pub struct ImportPlan {
    /// The new and changed customers.
    pub changes: Vec<Change>,
    /// The summary, including the errors.
    pub report: ImportReport,
    /// Customers that the import suspends.
    pub suspended: BTreeSet<String>,
    errors: RowErrors,
    /// The question to ask if a new customer has no password.
    password_question: Option<ImportQuestion>,
    lacks_passwords: bool,
    /// The plans that a question has been asked about.
    debtors_plans: BTreeSet<String>,
    /// The line of each customer, to find one that is listed twice.
    lines: BTreeMap<String, u64>,
    /// The lines whose address another customer has now, with that customer.
    taken: Vec<(u64, Ipv4Addr, String)>,
    unknown_plans: BTreeSet<String>,
    plans: BTreeMap<String, Option<String>>,
    /// The new and changed customers by name, if there are shared limits.
    planned: Option<BTreeMap<String, Subscriber>>,
}

/// Whether a plan, or each of its pools, puts its customers in the walled garden.
fn restricts(state: &State, plan: &str) -> bool {
    state
        .plans()
        .get(plan)
        .is_some_and(|plan| plan.is_restricted || state.are_all_restricted(&plan.pools))
}

fn names_plan_or_rate(request: &LocalUserRequest) -> bool {
    request.plan.as_ref().is_some_and(|name| !name.is_empty())
        || request.rate_down.or(request.rate_up).is_some()
}

/// Returns whether a row would let a new customer in with neither a plan nor rates.
fn lacks_plan(state: &State, row: &CustomerRow) -> bool {
    !names_plan_or_rate(&row.request)
        && row.request.state.is_none_or(|wanted| wanted == UserState::Active)
        && record(state, &row.username).is_none()
}

/// Returns a plan's name without its case, accents and kind of spaces.
fn plan_key(name: &str) -> String {
    Vec::from_iter(api::text::fold_letters(name).split_whitespace()).join(" ")
}

/// Returns the configured plans by [`plan_key`]; `None` for a key that several have.
fn plan_spellings(state: &State) -> BTreeMap<String, Option<String>> {
    let mut spellings = BTreeMap::new();
    for plan in state.plans().plans.iter() {
        let spelling = spellings.entry(plan_key(&plan.name));
        spelling.and_modify(|other| *other = None).or_insert(Some(plan.name.to_string()));
    }
    spellings
}

/// Returns the names of the fields that differ.
fn differences(state: &State, old: &Subscriber, new: &Subscriber) -> String {
    let plan = state.plans().get(&new.plan);
    let has_plan_rate = plan.map_or(!new.plan.is_empty(), model::Plan::has_rate);
    let fields = [
        ("password", old.password != new.password),
        ("state", (old.is_suspended, old.is_restricted) != (new.is_suspended, new.is_restricted)),
        (
            if new.rate.is_some() && has_plan_rate {
                "plan, which its own rates override"
            } else {
                "plan"
            },
            old.plan != new.plan,
        ),
        ("rates", old.rate != new.rate),
        ("address", old.address != new.address),
        ("pool", old.pool != new.pool),
        ("prefix", old.prefix != new.prefix),
        ("routes", old.routes != new.routes),
        ("name", old.full_name != new.full_name),
        ("phone", old.phone != new.phone),
        ("email", old.email != new.email),
        ("street address", old.street_address != new.street_address),
        ("note", old.note != new.note),
        ("max sessions", old.max_sessions != new.max_sessions),
    ];
    let differing = fields.into_iter().filter_map(|(name, differs)| differs.then_some(name));
    differing.collect::<Vec<_>>().join(", ")
}

impl ImportPlan {
    /// Plans an import. `on_progress` gets the number of rows checked so far, and of all rows.
    pub fn new(state: &State, file: CustomerFile, on_progress: impl Fn(usize, usize)) -> Self {
        let CustomerFile {
            rows,
            questions,
            password_question,
            errors,
            skipped,
            warnings,
            encoding,
            columns,
            unused,
            present_columns,
        } = file;
        let ignored = columns.iter().filter(|c| c.field.as_deref() == Some(Field::Skip.name()));
        let unused = ignored
            .map(|c| c.title.clone())
            .filter(|title| !title.is_empty())
            .chain(unused)
            .collect();
        let report = ImportReport {
            encoding,
            unused,
            skipped,
            warnings,
            columns,
            questions,
            ..Default::default()
        };
        // Only shared limits need the check of the guarantees.
        let planned =
            if limit_tree(state).limits().is_empty() { None } else { Some(BTreeMap::new()) };
        let mut plan = Self {
            report,
            errors,
            password_question,
            plans: plan_spellings(state),
            planned,
            ..Self::default()
        };

        // Beside rows with plans or rates, an empty cell is a gap in the list. It matters where the pool sets no limit.
        let has_gaps =
            present_columns.is_table && rows.iter().any(|row| names_plan_or_rate(&row.request));
        let open_pool = if has_gaps { crate::config::pool_without_rate(state) } else { None };

        let total = rows.len();
        for (done, mut row) in rows.into_iter().enumerate() {
            if done % PROGRESS_ROWS == 0 {
                on_progress(done, total);
            }
            let line = row.line;
            if let Some(pool) = open_pool
                && lacks_plan(state, &row)
            {
                let why = format!(
                    "is empty, and neither the row nor pool {pool} has rates: fill the row, or give the pool a rate, a plan or `unlimited`"
                );
                plan.errors.push(line, "plan", why);
            }
            let mut columns = present_columns;
            if devices::needs_customer(state, &row) {
                match devices::as_customer(state, &row) {
                    // A circuit may have several devices, and its customer takes the rates of the first.
                    Ok(customer) if plan.lines.contains_key(&customer.username) => {
                        plan.leave_out(line, "an earlier line has its customer");
                        continue;
                    }
                    Ok(customer) => row = customer,
                    Err(reason) => {
                        plan.leave_out(line, reason);
                        continue;
                    }
                }
                columns = PresentColumns { rates: columns.rates, ..PresentColumns::default() };
            }
            for error in plan.add(state, row, columns).err().into_iter().flatten() {
                let message = plan.with_advice(&error);
                plan.errors.push(line, &error.path, message);
            }
        }

        plan.check_addresses();
        plan.check_guarantees(state);
        if plan.lacks_passwords {
            plan.report.questions.extend(plan.password_question.take());
        }
        let questions = plan.report.questions.iter().map(ImportQuestion::to_error);
        plan.report.errors = questions.chain(plan.errors.to_list()).collect();
        plan
    }

    fn leave_out(&mut self, line: u64, reason: &str) {
        self.report.skipped += 1;
        self.report.warnings.push(|| format!("line {line} is left out: {reason}"));
    }

    /// Returns an error's message, with the option that imports the file without its addresses or plans.
    fn with_advice(&self, error: &FieldError) -> String {
        let (field, advice) = match &*error.path {
            "address" => (Field::Address, "To import no addresses"),
            "plan" => (Field::Plan, "Add it with `bngctl plan set`, or to import no plans"),
            _ => return error.message.clone(),
        };
        let mut columns = self.report.columns.iter();
        match columns.position(|column| column.field.as_deref() == Some(field.name())) {
            Some(at) => {
                let stop = if error.message.ends_with('?') { "" } else { "." };
                format!("{}{stop} {advice}, use --column {}=skip", error.message, at + 1)
            }
            None => error.message.clone(),
        }
    }

    /// Keeps what the checks of the whole file need of a new or changed customer.
    fn keep_for_checks(&mut self, state: &State, line: u64, new: &Subscriber) {
        if let Some(address) = new.address
            && let Some(holder) = state.reserved_for(address).filter(|name| *name != new.username)
        {
            self.taken.push((line, address, holder.to_owned()));
        }
        if let Some(planned) = &mut self.planned {
            planned.insert(new.username.clone(), new.clone());
        }
    }

    /// Reports the addresses that belong to customers outside the file.
    fn check_addresses(&mut self) {
        for (line, address, holder) in &self.taken {
            // The file itself decides the address of a holder that it lists.
            if self.lines.contains_key(holder) {
                continue;
            }
            let why = format!(
                "{address} belongs to the customer {holder}: remove or change that one first"
            );
            self.errors.push(*line, "address", why);
        }
    }

    /// Names the shared limits whose customers are guaranteed more than their rate after the import.
    fn check_guarantees(&mut self, state: &State) {
        let Some(planned) = self.planned.take() else { return };
        let others = state.subscribers().filter(|old| !planned.contains_key(&old.username));
        let tree = limit_tree(state);
        let survey = Survey::of_customers(others.chain(planned.values()), state, &tree);
        for limit in tree.limits() {
            for (.., why) in survey.members(limit).excesses(limit) {
                self.report.warnings.push(|| format!("limit {} ({why})", limit.name));
            }
        }
    }

    /// Plans the change for one row, unless the customer is already as the row says.
    fn add(
        &mut self,
        state: &State,
        row: CustomerRow,
        columns: PresentColumns,
    ) -> Result<(), Vec<FieldError>> {
        let CustomerRow {
            line, username, mut request, plan_rate, guarantee, has_debtors_plan, ..
        } = row;
        let username = name_to_store(state, &username, request.password.is_some());
        let refuse =
            |why: String| Err(vec![FieldError::new("username", format!("{username:?} {why}"))]);
        if let Some(first) = self.lines.insert(username.clone(), line) {
            return refuse(format!("is already on line {first}"));
        }
        // A second record would take the first one's state and plan from its sessions.
        if let Some(other) = state.customer(&username)
            && !exists(state, &username)
        {
            return refuse(format!(
                "is another spelling of the customer {:?}: write it the same way",
                other.username
            ));
        }

        // A plan gets the configuration's spelling, if only one configured plan is written like it.
        if let Some(plan) = &mut request.plan
            && let Some(Some(spelling)) = self.plans.get(&plan_key(plan))
        {
            plan.clone_from(spelling);
        }

        // Some systems block a customer only by a plan, whose name then suggests debt. The import must not let such a
        // customer in, unless the customer is already active with that plan.
        let existing = record(state, &username);
        let is_already_let_in = existing.as_ref().is_some_and(|old| {
            Some(&old.plan) == request.plan.as_ref()
                && LocalUser::from(old).state == UserState::Active
        });
        let is_let_in =
            request.state.is_none_or(|state| state == UserState::Active) && !is_already_let_in;
        if has_debtors_plan
            && is_let_in
            && let Some(plan) = &request.plan
            && !restricts(state, plan)
        {
            self.ask_about_plan(line, plan);
            // The preview shows the outcome of the first answer.
            request.state = Some(UserState::Suspended);
        }

        self.resolve_unknown_plan(state, &mut request, plan_rate, existing.as_ref());
        // An empty cell keeps a block, as it keeps a state.
        if existing.as_ref().is_some_and(|old| restricts(state, &old.plan)) {
            request.plan.take_if(|name| name.is_empty());
        }
        // Rates that only repeat the plan's would hide its later changes.
        if let Some(plan) = request.plan.as_ref().and_then(|name| state.plans().get(name))
            && existing.as_ref().is_none_or(|old| old.rate.is_none())
            && (request.rate_down, request.rate_up) == (plan.down_bps, plan.up_bps)
        {
            request.rate_down = None;
            request.rate_up = None;
        }
        if let Some(guarantee) = guarantee {
            self.choose_guarantee_plan(state, guarantee, &mut request, existing.as_ref());
        }

        fill_missing(&mut request, columns, existing.as_ref());
        let needs_password = existing.is_none()
            && request.password.is_none()
            && username.parse::<MacAddr>().is_err();
        if needs_password && self.password_question.is_some() {
            // The question fails the import. With a placeholder, the rest of the row is still checked and counted.
            self.lacks_passwords = true;
            request.password = Some(Secret::new("unknown"));
        }
        let login = running(state).config.radius.login;
        let new = request.plan(&username, existing.as_ref(), state.pools(), login).map_err(|mut errors| {
            for error in errors.iter_mut().filter(|e| e.path == "password" && request.password.is_none()) {
                error.message += ". Name their column with --column TITLE=password; RouterOS needs /export show-sensitive";
            }
            errors
        })?;
        if needs_password && request.password.is_none() {
            self.report.warnings.push(|| {
                format!("line {line}: {username} has no password, so only RADIUS can let it in")
            });
        }
        self.report.states.add(LocalUser::from(&new).state);
        if existing.as_ref() == Some(&new) {
            self.report.unchanged += 1;
            return Ok(());
        }

        // A disabled batch user is exported as suspended, and enabling it must remain enough to let it in.
        let existing_state = existing.as_ref().map(|old| LocalUser::from(old).state);
        let wanted = if request.state == existing_state { None } else { request.state };
        let change = Change::new(state, new.clone(), request.password.as_ref(), wanted)
            .map_err(|error| vec![error])?;
        self.count(state, existing.as_ref(), &new);
        self.keep_for_checks(state, line, &new);
        if change.suspends(state) {
            self.suspended.insert(username);
        }
        self.changes.push(change);
        Ok(())
    }

    /// Notes a plan that is not configured. If the file defines its rates, they become the customer's own in place of the
    /// plan. Any other unknown plan stays in the request, and fails the row.
    fn resolve_unknown_plan(
        &mut self,
        state: &State,
        request: &mut LocalUserRequest,
        plan_rate: Option<Rate>,
        existing: Option<&Subscriber>,
    ) {
        let Some(plan) = &request.plan else { return };
        if plan.is_empty() || state.plans().get(plan).is_some() {
            return;
        }
        if self.unknown_plans.insert(plan.clone()) {
            self.report.unknown_plans.push(|| plan.clone());
        }
        let Some(rate) = plan_rate else { return };
        if request.rate_down.is_none() {
            request.rate_down = Some(rate.down_bps);
            request.rate_up = Some(rate.up_bps);
        }
        // The customer's present plan may restrict it, and stays.
        if existing.is_none_or(|old| old.plan != *plan) {
            request.plan = None;
        }
    }

    /// Asks once for each plan whether it blocks its customers.
    fn ask_about_plan(&mut self, line: u64, plan: &str) {
        if self.debtors_plans.len() < DEBTORS_PLANS_MAX
            && self.debtors_plans.insert(plan.to_owned())
        {
            let why = format!(
                "{plan:?} may be for blocked customers, and is not configured to restrict them: set its `restricted`, or give \
                 its customers a state"
            );
            self.report.questions.push(question(line, "plan", why, state_answers(plan)));
        }
    }

    /// Gives a customer the plan for LibreQoS's minimum rates. Any other plan stays, since it may restrict the customer.
    fn choose_guarantee_plan(
        &mut self,
        state: &State,
        guarantee: Rate,
        request: &mut LocalUserRequest,
        existing: Option<&Subscriber>,
    ) {
        let own = request.plan.as_ref().or(existing.map(|old| &old.plan));
        let is_free = own.is_none_or(|plan| plan.is_empty() || is_guarantee_plan(plan));
        let wanted =
            if guarantee == Rate::default() { None } else { Some(guarantee_plan(guarantee)) };
        let ignored = match wanted {
            None if !is_free => return,
            Some(_) if !is_free => "the minimum rates of customers who have another plan",
            Some(plan) if state.plans().get(&plan).is_none() => {
                "the minimum rates whose plans `bngctl config import` has yet to add"
            }
            plan => {
                request.plan = Some(plan.unwrap_or_default());
                return;
            }
        };
        if !self.report.unused.iter().any(|known| known == ignored) {
            self.report.unused.push(ignored.to_owned());
        }
    }

    /// Adds a new or changed customer to the report.
    fn count(&mut self, state: &State, old: Option<&Subscriber>, new: &Subscriber) {
        let report = &mut self.report;
        let name = &new.username;
        match old {
            Some(old) => {
                report.changed += 1;
                report.updated.push(|| format!("{name} ({})", differences(state, old, new)));
            }
            None => report.added += 1,
        }
        let state = LocalUser::from(new).state;
        if old.is_none_or(|old| LocalUser::from(old).state != state) {
            let list =
                if state == UserState::Active { &mut report.let_in } else { &mut report.suspended };
            list.push(|| name.clone());
        }
    }
}
