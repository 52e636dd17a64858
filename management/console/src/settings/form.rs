//! The form for one section of the configuration and the sections in it.
//!
//! The form carries the value that each field was shown with, and only edited fields are sent to the API. So two users can
//! edit different fields of a section at the same time.

use super::rows::Columns;
use super::{NAME, child, is_entry, label, value_at};
use crate::client::RequestError;
use crate::form::FormData;
use api::types::FieldError;
use api::types::config::{SetRequest, Setting, SettingKind, path, setting};
use serde_json::Value;

/// Prefix of the hidden fields with the shown values.
const SHOWN: &str = "_shown.";
/// The checkboxes that remove an optional section.
const REMOVE: &str = "_remove";
/// Keys that name another object, and the map that has those objects.
const REFERENCES: [(&str, &str); 5] = [
    ("group", "groups"),
    ("next", "pools"),
    ("plan", "plans"),
    ("reject_plan", "plans"),
    ("timeout_plan", "plans"),
];

/// Lists of choices whose order matters, which checkboxes cannot show.
const ORDERED: [&str; 2] = ["auth", "parameters"];

/// Sections with many keys, and the optional keys that most users need. The other optional ones are advanced.
#[rustfmt::skip]
const COMMON_KEYS: &[(&str, &[&str])] = &[
    ("bgp.neighbors.*", &["address", "bfd", "families", "node", "password"]),
    ("dns", &["blocklists_enabled", "dnssec", "enabled", "forwarding_servers"]),
    ("oauth.providers.*", &["client_secret", "enabled", "issuer", "provider_type"]),
    ("ospf", &["area", "enabled", "families", "password"]),
    ("plans.*", &["guaranteed_down", "guaranteed_up", "rate_down", "rate_up"]),
    ("pools.*", &["dns", "plan", "rate_down", "rate_up"]),
    ("radius", &["dhcp", "login", "nas_identifier"]),
    ("uplinks.gateways.*", &["enabled", "monitor_kind", "monitor_target", "weight"]),
];

/// How a field is edited.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Control {
    Text,
    Secret,
    Number,
    Checkbox,
    Select(Vec<String>),
    Checkboxes(Vec<&'static str>),
    /// A list with one item on each line.
    Lines,
    /// A list of sections.
    Rows(Columns),
}

#[derive(Debug)]
pub(super) struct Field {
    /// Its keys within the form's section, joined by dots.
    pub(super) name: String,
    pub(super) label: String,
    pub(super) about: String,
    pub(super) control: Control,
    pub(super) is_required: bool,
    is_default: bool,
    /// The default or an example.
    pub(super) placeholder: String,
    /// The stored value when the form was first shown.
    pub(super) shown: String,
    pub(super) value: String,
    pub(super) error: Option<String>,
}

/// The fields of one section.
#[derive(Debug, Default)]
pub(super) struct Fieldset {
    /// The section's keys within the form's section, joined by dots.
    pub(super) name: String,
    pub(super) legend: String,
    pub(super) about: String,
    /// Whether it has the rarely used fields of the form's own section.
    pub(super) is_advanced: bool,
    pub(super) is_removable: bool,
    pub(super) is_open: bool,
    /// Whether the submitted form asks to remove it.
    pub(super) is_removed: bool,
    pub(super) fields: Vec<Field>,
}

#[derive(Debug, Default)]
pub(super) struct SettingsForm {
    pub(super) fieldsets: Vec<Fieldset>,
    /// The paths of the maps in the section, which are edited on pages of their own.
    pub(super) maps: Vec<Vec<String>>,
    /// The name of a new entry, and its error.
    pub(super) name: String,
    pub(super) name_error: Option<String>,
    /// The errors that belong to no field.
    pub(super) errors: Vec<String>,
}

/// Formats a value for editing.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null | Value::Object(_) => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join("\n"),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Formats the path of an error. Paths count the rows of a list from 0, and people from 1.
fn place(path: &str) -> String {
    if let Some((list, rest)) = path.split_once('[')
        && let Some((index, key)) = rest.split_once("].")
        && let Ok(index) = index.parse::<usize>()
    {
        return format!("{list}, row {}, {key}", index + 1);
    }
    path.to_owned()
}

/// Removes a final index from the path of an error: an error about an item belongs to the field of its list.
fn without_index(path: &str) -> &str {
    match path.rsplit_once('[') {
        Some((list, _)) if path.ends_with(']') => list,
        _ => path,
    }
}

/// Removes the first error that is about one of `paths`, and returns its message.
fn take_error(errors: &mut Vec<FieldError>, paths: &[String]) -> Option<String> {
    let at = errors
        .iter()
        .position(|error| paths.iter().any(|path| path == without_index(&error.path)))?;
    Some(errors.remove(at).message)
}

/// Returns the change that sets `name`, which is keys joined by dots, within `section`.
fn set_request(section: &[String], name: &str, value: Value) -> SetRequest {
    let keys: Vec<&str> = section.iter().map(String::as_str).chain(name.split('.')).collect();
    SetRequest { path: path(&keys), value }
}

/// Returns the control for a setting; `None` if the setting is not a single field.
fn control(keys: &[String], setting: &Setting, tree: &Value) -> Option<Control> {
    // A shared limit cannot be its own parent.
    if let [map, name, key] = keys
        && (map.as_str(), key.as_str()) == ("limits", "parent")
    {
        let all = tree[map].as_object().into_iter().flat_map(|all| all.keys());
        return Some(Control::Select(all.filter(|other| *other != name).cloned().collect()));
    }
    let key = keys.last()?.as_str();
    let objects = REFERENCES
        .iter()
        .find(|(known, _)| *known == key)
        .and_then(|(_, map)| tree[map].as_object());
    Some(match &setting.kind {
        SettingKind::Text => match objects {
            Some(objects) => Control::Select(objects.keys().cloned().collect()),
            None => Control::Text,
        },
        SettingKind::Secret => Control::Secret,
        SettingKind::Number => Control::Number,
        // A checkbox cannot say "not set", which may differ from both values.
        SettingKind::Flag if setting.default.is_null() => {
            Control::Select(vec!["true".into(), "false".into()])
        }
        SettingKind::Flag => Control::Checkbox,
        SettingKind::Choice(words) => {
            Control::Select(words.iter().map(|word| (*word).to_owned()).collect())
        }
        SettingKind::Choices(_) if ORDERED.contains(&key) => Control::Lines,
        SettingKind::Choices(words) => Control::Checkboxes(words.clone()),
        SettingKind::List => Control::Lines,
        SettingKind::Rows { keys } => Control::Rows(Columns(keys.clone())),
        SettingKind::Section { .. } | SettingKind::Map | SettingKind::Other => return None,
    })
}

impl Field {
    fn new(
        keys: &[String],
        setting: &Setting,
        mut control: Control,
        stored: Option<&Value>,
    ) -> Self {
        let shows_default =
            control == Control::Checkbox || matches!(setting.kind, SettingKind::Choices(_));
        let mut value = match stored {
            Some(stored) => text(stored),
            None if shows_default => text(&setting.default),
            None => String::new(),
        };
        let mut about = label::plain(&setting.description);
        if let Control::Checkboxes(words) = &control {
            // A browser submits them in the order of the page.
            let ticked =
                words.iter().copied().filter(|word| value.lines().any(|line| line == *word));
            value = Vec::from_iter(ticked).join("\n");
        } else if let Control::Rows(columns) = &control {
            value = columns.text(stored);
            about += " Empty a row to remove it.";
        } else if let SettingKind::Choices(words) = &setting.kind {
            about += &format!(" Each is one of {}.", words.join(", "));
        }
        // A stored value that is not among the options must survive a save.
        if let Control::Select(options) = &mut control
            && !value.is_empty()
            && !options.contains(&value)
        {
            options.push(value.clone());
        }
        let example = text(&setting.example);
        let placeholder =
            if example.is_empty() { text(&setting.default) } else { format!("e.g. {example}") };
        let is_default = match stored {
            None => true,
            // Sections have no text, so a list of them could not be told from an empty default.
            Some(stored) if stored.get(0).is_some_and(Value::is_object) => false,
            Some(stored) => text(stored) == text(&setting.default),
        };
        Self {
            name: keys.join("."),
            label: label::of(keys.last().map_or("", String::as_str)),
            about,
            is_required: setting.is_required && keys.len() == 1,
            is_default,
            control,
            placeholder,
            shown: value.clone(),
            value,
            error: None,
        }
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.value.lines().any(|line| line == word)
    }

    /// Returns the submitted value in the form of [`text`].
    fn submitted(&self, sent: &FormData) -> String {
        match &self.control {
            Control::Rows(columns) => columns.submitted(&self.name, sent),
            Control::Checkbox => sent.has(&self.name, "true").to_string(),
            // Spaces count in secrets, and in the lines of FRR's configuration.
            Control::Checkboxes(_) | Control::Secret | Control::Lines => {
                sent.all(&self.name).join("\n").replace("\r\n", "\n")
            }
            Control::Text | Control::Number | Control::Select(_) => {
                sent.text(&self.name).to_owned()
            }
        }
    }

    /// Returns the value that the field was shown with; `None` if the submitted form did not have the field.
    fn was(&self, sent: &FormData) -> Option<String> {
        sent.all(&format!("{SHOWN}{}", self.name)).pop().map(|text| text.replace("\r\n", "\n"))
    }

    /// Converts submitted text to JSON. The API turns text into numbers and booleans.
    fn parse(&self, text: String) -> Value {
        let lines = || text.lines().filter(|line| !line.trim().is_empty());
        match &self.control {
            Control::Rows(columns) => columns.parse(&text),
            Control::Checkboxes(_) => lines().collect(),
            _ if text.is_empty() => Value::Null,
            // These may have commas, and end in a space.
            Control::Lines if self.name.starts_with("custom") || self.name == "circuit_ids" => {
                lines().collect()
            }
            Control::Lines => lines()
                .flat_map(|line| line.split(','))
                .map(str::trim)
                .filter(|item| !item.is_empty())
                .collect(),
            Control::Text
            | Control::Secret
            | Control::Number
            | Control::Checkbox
            | Control::Select(_) => text.into(),
        }
    }
}

impl SettingsForm {
    /// Builds the form for the section at `keys` with the values of `tree`, or without them for a new entry.
    pub(super) fn of(keys: &[String], tree: &Value, is_new: bool) -> Self {
        let mut form = Self::default();
        form.add(keys, keys.len(), tree, is_new);
        form.separate_advanced(keys);
        form.fieldsets.retain(|fieldset| !fieldset.fields.is_empty());
        form
    }

    /// Moves rarely used fields into a closed part at the end. Those that differ from their default stay in view.
    fn separate_advanced(&mut self, keys: &[String]) {
        let section = match keys.split_last() {
            Some((_, map)) if is_entry(keys) => format!("{}.*", path(map)),
            _ => path(keys),
        };
        let Some((_, common)) = COMMON_KEYS.iter().find(|(known, _)| *known == section) else {
            return;
        };
        let Some(own) = self.fieldsets.first_mut() else { return };
        let is_advanced = |field: &mut Field| {
            !field.is_required && field.is_default && !common.contains(&&*field.name)
        };
        let fields = own.fields.extract_if(.., is_advanced).collect();
        self.fieldsets.push(Fieldset {
            legend: "Advanced".to_owned(),
            is_advanced: true,
            fields,
            ..Fieldset::default()
        });
    }

    /// Adds the fieldsets of the section at `keys` and of the sections in it. The first `depth` keys are the path of the
    /// form's own section.
    fn add(&mut self, keys: &[String], depth: usize, tree: &Value, is_new: bool) {
        let Some(section) = setting(keys) else { return };
        if section.kind == SettingKind::Map {
            self.maps.push(keys.to_vec());
            return;
        }
        let SettingKind::Section { keys: members, is_optional } = section.kind else { return };
        // The path of a new entry has a placeholder, which could also be the name of a stored entry.
        let is_set = !is_new && value_at(tree, keys).is_some();
        let at = self.fieldsets.len();
        self.fieldsets.push(Fieldset {
            name: keys[depth..].join("."),
            legend: label::of_path(&keys[depth..]),
            about: label::plain(&section.description),
            is_removable: is_optional && is_set,
            is_open: is_set,
            ..Fieldset::default()
        });
        for key in members {
            let keys = child(keys, key);
            let Some(member) = setting(&keys) else { continue };
            match control(&keys, &member, tree) {
                Some(control) => {
                    let stored = if is_new { None } else { value_at(tree, &keys) };
                    let field = Field::new(&keys[depth..], &member, control, stored);
                    self.fieldsets[at].fields.push(field);
                }
                None => self.add(&keys, depth, tree, is_new),
            }
        }
    }

    /// Returns the changes that a submitted form makes to the section at `keys`.
    pub(super) fn changes(&self, keys: &[String], sent: &FormData) -> Vec<SetRequest> {
        let mut changes = Vec::new();
        for field in self.fieldsets.iter().flat_map(|fieldset| &fieldset.fields) {
            let text = field.submitted(sent);
            let is_edited = field.was(sent).is_some_and(|shown| shown != text);
            if is_edited {
                changes.push(set_request(keys, &field.name, field.parse(text)));
            }
        }
        for fieldset in &self.fieldsets {
            if fieldset.is_removable && sent.has(REMOVE, &fieldset.name) {
                changes.push(set_request(keys, &fieldset.name, Value::Null));
            }
        }
        changes
    }

    /// Shows the submitted values.
    pub(super) fn show_sent(&mut self, sent: &FormData) {
        sent.text(NAME).clone_into(&mut self.name);
        for fieldset in &mut self.fieldsets {
            fieldset.is_removed = sent.has(REMOVE, &fieldset.name);
            for field in &mut fieldset.fields {
                if let Some(shown) = field.was(sent) {
                    field.value = field.submitted(sent);
                    field.shown = shown;
                }
                fieldset.is_open |= field.value != field.shown;
            }
        }
    }

    /// Shows the submitted values, and each error at its field. `keys` is the section that was to change.
    pub(super) fn show_rejected(
        &mut self,
        keys: &[String],
        sent: &FormData,
        refused: &RequestError,
    ) {
        let mut errors = refused.body.errors.clone();
        if errors.is_empty() {
            self.errors.push(refused.body.message.clone());
        }
        self.show_sent(sent);
        let has_name_field = !self.name.is_empty() || sent.has(NAME, "");
        if has_name_field {
            let paths = [NAME.to_owned(), format!("{}.name", keys.join("."))];
            self.name_error = take_error(&mut errors, &paths);
        }
        for fieldset in &mut self.fieldsets {
            for field in &mut fieldset.fields {
                // Some errors put a key that contains dots in quotes, and others do not.
                let paths =
                    [keys.join("."), path(keys)].map(|section| format!("{section}.{}", field.name));
                field.error = take_error(&mut errors, &paths);
                fieldset.is_open |= field.error.is_some();
            }
        }
        let rest = errors.iter().map(|error| format!("{}: {}", place(&error.path), error.message));
        self.errors.extend(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::ApiError;
    use api::types::config::{keys, paths};
    use serde_json::json;

    fn tree() -> Value {
        json!({
            "groups": { "south": {} },
            "pools": { "home": { "group": "south", "lease_s": 600, "dns": ["192.0.2.1"], "nat": { "public": "203.0.113.0/30" } } },
        })
    }

    /// Returns what a browser submits after these edits.
    fn submit(form: &SettingsForm, edits: &[(&str, &str)]) -> FormData {
        let mut sent =
            edits.iter().fold(FormData::default(), |sent, (name, value)| sent.with(name, *value));
        for field in form.fieldsets.iter().flat_map(|fieldset| &fieldset.fields) {
            sent = sent.with(&format!("{SHOWN}{}", field.name), &field.shown);
            if !edits.iter().any(|(name, _)| *name == field.name) {
                sent = if let Control::Checkboxes(words) = &field.control {
                    let ticked = words.iter().copied().filter(|word| field.has(word));
                    sent.with(&field.name, Vec::from_iter(ticked).join("\n"))
                } else {
                    sent.with(&field.name, &field.value)
                };
            }
        }
        sent
    }

    #[test]
    fn only_edited_fields_are_sent() {
        let at = keys("pools.home").unwrap();
        let form = SettingsForm::of(&at, &tree(), false);
        assert_eq!(form.fieldsets[0].fields[0].control, Control::Select(vec!["south".into()]));
        assert_eq!(
            form.maps.iter().map(|map| path(map)).collect::<Vec<_>>(),
            ["pools.home.reservations", "pools.home.relays"]
        );
        let edits = [
            ("dns", "192.0.2.1, 192.0.2.2\r\n"),
            ("lease_s", ""),
            ("ipv6.links", "2001:db8::/40"),
            (REMOVE, "nat"),
        ];
        let changes = form.changes(&at, &submit(&form, &edits));
        let want = json!([
            { "path": "pools.home.dns", "value": ["192.0.2.1", "192.0.2.2"] },
            { "path": "pools.home.lease_s", "value": null },
            { "path": "pools.home.ipv6.links", "value": "2001:db8::/40" },
            { "path": "pools.home.nat", "value": null },
        ]);
        assert_eq!(json!(changes), want);
    }

    #[test]
    fn rare_fields_are_advanced_until_they_are_set() {
        let form = SettingsForm::of(&keys("pools.home").unwrap(), &tree(), false);
        let has = |set: &Fieldset, name| set.fields.iter().any(|field| field.name == name);
        let (own, advanced) = (&form.fieldsets[0], form.fieldsets.last().unwrap());
        assert!(own.fields.len() <= 10 && has(own, "range") && has(own, "lease_s"), "{own:?}");
        assert!(!advanced.is_open && has(advanced, "realms"));
        for (section, common) in COMMON_KEYS {
            for key in *common {
                let at = format!("{}.{key}", section.replace('*', "a"));
                assert!(setting(&keys(&at).unwrap()).is_some(), "{at}");
            }
        }
    }

    #[test]
    fn an_untouched_form_of_any_section_changes_nothing() {
        for at in paths().iter().map(|path| keys(path).unwrap()) {
            let form = SettingsForm::of(&at, &tree(), false);
            assert_eq!(form.changes(&at, &submit(&form, &[])), [], "{at:?}");
        }
    }

    #[test]
    fn lists_of_choices_keep_their_order_and_repetitions() {
        let tree = json!({
            "pppoe": { "auth": ["pap", "chap-md5"] },
            "groups": { "a": { "services": ["dhcp", "pppoe"] } },
            "plans": { "a": { "parameters": ["ignore", "ignore", "rate"] } },
        });
        let changes = |at: &str, edits: &[(&str, &str)]| {
            let at = keys(at).unwrap();
            let form = SettingsForm::of(&at, &tree, false);
            form.changes(&at, &submit(&form, edits))
        };
        for at in ["pppoe", "groups.a", "plans.a"] {
            assert_eq!(changes(at, &[]), [], "{at}");
        }
        let edited = changes("plans.a", &[("parameters", "rate-up, rate-down")]);
        assert_eq!(edited[0].value, json!(["rate-up", "rate-down"]));
    }

    #[test]
    fn errors_stand_at_their_field() {
        let at = keys("pools.home").unwrap();
        let mut form = SettingsForm::of(&at, &tree(), false);
        let sent = submit(&form, &[("ipv6.dns", "x")]);
        let errors = vec![
            FieldError::new("pools.home.ipv6.dns[0]", "is no address"),
            FieldError::new("pools.other.range", "overlaps"),
        ];
        form.show_rejected(&at, &sent, &ApiError::Invalid { errors }.into());
        let ipv6 = form.fieldsets.iter().find(|fieldset| fieldset.name == "ipv6").unwrap();
        let dns = ipv6.fields.iter().find(|field| field.error.is_some()).unwrap();
        assert_eq!((ipv6.is_open, &*dns.name, &*dns.value), (true, "ipv6.dns", "x"));
        assert_eq!(form.errors, ["pools.other.range: overlaps"]);
    }
}
