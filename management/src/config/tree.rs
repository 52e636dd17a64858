//! Persistent JSON tree with set, delete and diff by path.

use api::ApiError;
use api::types::config::{PathError, path};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// Sections with more members always cache their JSON text, because a commit serializes the tree several times.
const LARGE: usize = 64;
/// Maximum nesting depth of sections and lists; equal to the maximum number of keys in a path.
const DEPTH_MAX: usize = 16;

/// Members of a section, by name.
pub(super) type Members = OrdMap<Arc<str>, Tree>;

/// A JSON value with structural sharing: cloning is cheap, and comparisons skip shared subtrees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Tree {
    /// An object.
    Section(Section),
    /// Anything else.
    Value(Value),
}

/// A JSON object. Leaf sections such as rules, of which there may be thousands, and large sections cache their JSON
/// text.
#[derive(Clone, Default)]
pub(super) struct Section {
    members: Members,
    text: Arc<OnceLock<Vec<u8>>>,
}

impl PartialEq for Section {
    fn eq(&self, other: &Self) -> bool {
        self.members == other.members
    }
}

impl Eq for Section {}

impl fmt::Debug for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.members.fmt(f)
    }
}

impl Section {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        for (i, (key, value)) in self.members.iter().enumerate() {
            if i > 0 {
                out.push(b',');
            }
            write_key(key, out);
            out.push(b':');
            value.write(out);
        }
        out.push(b'}');
    }
}

fn write_key(key: &str, out: &mut Vec<u8>) {
    // Almost all keys are IDs, names and addresses, which need no escaping. The branch-free test vectorizes.
    let is_plain = |byte: u8| (byte >= b' ') & (byte != b'"') & (byte != b'\\');
    if key.bytes().fold(true, |all, byte| all & is_plain(byte)) {
        out.push(b'"');
        out.extend_from_slice(key.as_bytes());
        out.push(b'"');
    } else {
        write_plain(key, out);
    }
}

fn write_plain<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("writing JSON to a Vec cannot fail");
}

impl Default for Tree {
    fn default() -> Self {
        Self::Section(Section::default())
    }
}

impl From<Members> for Tree {
    fn from(members: Members) -> Self {
        Self::Section(Section { members, text: Arc::default() })
    }
}

impl From<Value> for Tree {
    fn from(value: Value) -> Self {
        match value {
            Value::Object(members) => {
                let member = |(key, value)| (Arc::from(key), Self::from(value));
                members.into_iter().map(member).collect::<Members>().into()
            }
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_) => Self::Value(value),
        }
    }
}

impl From<&Tree> for Value {
    fn from(tree: &Tree) -> Self {
        match tree {
            Tree::Section(section) => {
                let member = |(key, value): (&Arc<str>, &Tree)| (key.to_string(), value.into());
                Self::Object(section.members.iter().map(member).collect())
            }
            Tree::Value(value) => value.clone(),
        }
    }
}

impl Serialize for Tree {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Section(section) => {
                serializer.collect_map(section.members.iter().map(|(key, value)| (&**key, value)))
            }
            Self::Value(value) => value.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Value::deserialize(deserializer).map(Self::from)
    }
}

impl Tree {
    /// Converts a value to a tree.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized as JSON.
    pub(super) fn of<T: Serialize>(value: &T) -> serde_json::Result<Self> {
        serde_json::to_value(value).map(Self::from)
    }

    /// Returns the subtree at a path.
    pub(super) fn at<K: AsRef<str>>(&self, keys: &[K]) -> Option<&Self> {
        keys.iter().try_fold(self, |at, key| at.members()?.get(key.as_ref()))
    }

    /// Returns the members if this is a section.
    pub(super) fn members(&self) -> Option<&Members> {
        match self {
            Self::Section(section) => Some(&section.members),
            Self::Value(_) => None,
        }
    }

    /// Appends the tree's JSON text to `out`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Section(section) => {
                if let Some(text) = section.text.get() {
                    out.extend_from_slice(text);
                    return;
                }
                // Only leaf sections and large ones cache their text.
                let is_small = section.members.len() <= LARGE;
                if is_small && section.members.values().any(|member| member.members().is_some()) {
                    section.write(out);
                    return;
                }
                let text = section.text.get_or_init(|| {
                    let mut text = Vec::new();
                    section.write(&mut text);
                    text
                });
                out.extend_from_slice(text);
            }
            Self::Value(value) => write_plain(value, out),
        }
    }

    /// Serializes a JSON object with this tree as the field `name`, followed by the fields of `rest`.
    pub(super) fn embed(&self, name: &str, rest: &impl Serialize) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        embed(name, &out, rest)
    }
}

/// Like [`Tree::embed`], for a tree that is already serialized.
pub(super) fn embed(name: &str, tree: &[u8], rest: &impl Serialize) -> Vec<u8> {
    let mut all = Vec::with_capacity(tree.len() + 1024);
    all.push(b'{');
    write_plain(name, &mut all);
    all.push(b':');
    all.extend_from_slice(tree);
    let begin = all.len();
    write_plain(rest, &mut all);
    // Replace the opening brace of `rest` with a comma, or drop it if `rest` is empty.
    if all.get(begin + 1) == Some(&b'}') {
        all.remove(begin);
    } else if let Some(brace) = all.get_mut(begin) {
        *brace = b',';
    }
    all
}

/// Failure of an edit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TreeError {
    /// The path is malformed or empty.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The path leads through a value that is not an object.
    #[error("{0} is a value, not a section")]
    NotASection(String),
    /// There is no such key.
    #[error("there is no {0}")]
    Absent(String),
}

/// Sets the value at a path, creating missing sections.
///
/// # Errors
/// [`TreeError::NotASection`] if the path leads through a value; the tree is then unchanged.
pub(super) fn set<K: AsRef<str>>(
    tree: &mut Tree,
    keys: &[K],
    value: Tree,
) -> Result<(), TreeError> {
    let Some((last, parents)) = keys.split_last() else { return Err(PathError::Empty.into()) };
    check_parents(tree, parents)?;
    let mut at = tree;
    for key in parents {
        at = section(at).entry(Arc::from(key.as_ref())).or_default();
    }
    section(at).insert(Arc::from(last.as_ref()), value);
    Ok(())
}

/// Removes the value at a path.
///
/// # Errors
/// [`TreeError::Absent`] or [`TreeError::NotASection`].
pub(super) fn delete<K: AsRef<str>>(tree: &mut Tree, keys: &[K]) -> Result<(), TreeError> {
    let Some((last, parents)) = keys.split_last() else { return Err(PathError::Empty.into()) };
    check_parents(tree, parents)?;
    let mut at = tree;
    for key in parents {
        at = section(at).get_mut(key.as_ref()).ok_or_else(|| TreeError::Absent(path(keys)))?;
    }
    section(at).remove(last.as_ref()).map(|_| ()).ok_or_else(|| TreeError::Absent(path(keys)))
}

/// Fails if the path `parents` leads to or through a value. Sections on it may be absent.
fn check_parents<K: AsRef<str>>(tree: &Tree, parents: &[K]) -> Result<(), TreeError> {
    let mut at = tree;
    for depth in 0..=parents.len() {
        let Some(members) = at.members() else {
            return Err(TreeError::NotASection(path(&parents[..depth])));
        };
        match parents.get(depth).and_then(|key| members.get(key.as_ref())) {
            Some(child) => at = child,
            None => break,
        }
    }
    Ok(())
}

/// Returns a section's members for editing and clears its cached text. The caller has run `check_parents`.
fn section(tree: &mut Tree) -> &mut Members {
    if let Tree::Value(_) = tree {
        *tree = Tree::default();
    }
    match tree {
        Tree::Section(section) => {
            section.text = Arc::default();
            &mut section.members
        }
        Tree::Value(_) => unreachable!("replaced by a section above"),
    }
}

/// Rejects changes nested deeper than [`DEPTH_MAX`]: such a tree might not parse again.
pub(super) fn check_depth(before: &Tree, after: &Tree) -> Result<(), ApiError> {
    for Difference { mut keys, after, .. } in differences(before, after) {
        let is_below = keys.len() > DEPTH_MAX;
        keys.truncate(DEPTH_MAX);
        if after.is_some_and(|after| is_below || is_too_deep(&after.into(), &mut keys)) {
            let message = format!("is nested deeper than the limit of {DEPTH_MAX} levels");
            return Err(ApiError::invalid(path(&keys), message));
        }
    }
    Ok(())
}

/// Returns whether `value` is nested too deeply; `keys` then holds the offending path.
fn is_too_deep(value: &Value, keys: &mut Vec<String>) -> bool {
    let inner: Vec<(String, &Value)> = match value {
        Value::Object(object) => object.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Value::Array(items) => {
            items.iter().enumerate().map(|(i, item)| (i.to_string(), item)).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return false,
    };
    if keys.len() == DEPTH_MAX {
        return true;
    }
    for (key, value) in inner {
        keys.push(key);
        if is_too_deep(value, keys) {
            return true;
        }
        keys.pop();
    }
    false
}

/// A path at which two trees differ.
pub(super) struct Difference<'a> {
    pub(super) keys: Vec<String>,
    pub(super) before: Option<&'a Tree>,
    pub(super) after: Option<&'a Tree>,
}

/// Every difference between two trees, in the order of their paths. Lists differ as a whole.
#[must_use]
pub(super) fn differences<'a>(before: &'a Tree, after: &'a Tree) -> Vec<Difference<'a>> {
    let mut all = Vec::new();
    compare(Some(before), Some(after), &mut Vec::new(), &mut all);
    all
}

/// Continues [`compare`] in the member `key` of the sections at the path `keys`.
fn compare_member<'a>(
    key: &str,
    before: Option<&'a Tree>,
    after: Option<&'a Tree>,
    keys: &mut Vec<String>,
    all: &mut Vec<Difference<'a>>,
) {
    keys.push(key.to_owned());
    compare(before, after, keys, all);
    keys.pop();
}

/// Appends to `all` the differences between two subtrees at the path `keys`.
fn compare<'a>(
    before: Option<&'a Tree>,
    after: Option<&'a Tree>,
    keys: &mut Vec<String>,
    all: &mut Vec<Difference<'a>>,
) {
    let old = before.and_then(Tree::members);
    let new = after.and_then(Tree::members);
    // A value differs as a whole, and so does an empty section that is added or removed. Otherwise an absent subtree
    // counts as an empty section.
    let has_value = matches!(before, Some(Tree::Value(_))) || matches!(after, Some(Tree::Value(_)));
    let is_empty = old.is_none_or(Members::is_empty) && new.is_none_or(Members::is_empty);
    if has_value || is_empty {
        if before != after {
            all.push(Difference { keys: keys.clone(), before, after });
        }
        return;
    }
    match (old, new) {
        (Some(old), Some(new)) => {
            for item in old.diff(new) {
                let (key, before, after) = match item {
                    DiffItem::Add(key, value) => (key, None, Some(value)),
                    DiffItem::Remove(key, value) => (key, Some(value), None),
                    DiffItem::Update { old: (key, old), new: (_, new) } => {
                        (key, Some(old), Some(new))
                    }
                };
                compare_member(key, before, after, keys, all);
            }
        }
        (Some(old), None) => {
            for (key, value) in old {
                compare_member(key, Some(value), None, keys, all);
            }
        }
        (None, Some(new)) => {
            for (key, value) in new {
                compare_member(key, None, Some(value), keys, all);
            }
        }
        (None, None) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::store::masked_changes;
    use super::*;
    use api::types::config::{keys, text};
    use serde_json::json;

    fn k(path: &str) -> Vec<String> {
        keys(path).unwrap()
    }

    fn t(value: Value) -> Tree {
        value.into()
    }

    #[test]
    fn set_creates_sections_but_never_replaces_a_value_with_one() {
        let mut tree = t(json!({"a": {"b": 1}}));
        set(&mut tree, &k("c.d.e"), t(json!([1]))).unwrap();
        set(&mut tree, &k("a.b"), t(json!(2))).unwrap();
        assert_eq!(tree, t(json!({"a": {"b": 2}, "c": {"d": {"e": [1]}}})));
        let before = tree.clone();
        let refused = set(&mut tree, &k("a.b.c"), t(json!(3)));
        assert_eq!(refused, Err(TreeError::NotASection("a.b".into())));
        assert_eq!(tree, before);
    }

    #[test]
    fn delete_removes_a_key_or_reports_it_absent() {
        let mut tree = t(json!({"a": {"b": 1, "c": 2}}));
        delete(&mut tree, &k("a.b")).unwrap();
        assert_eq!(tree, t(json!({"a": {"c": 2}})));
        assert_eq!(delete(&mut tree, &k("a.b")), Err(TreeError::Absent("a.b".into())));
        assert_eq!(delete(&mut tree, &k("x.y")), Err(TreeError::Absent("x.y".into())));
        assert_eq!(delete(&mut tree, &k("a.c.d")), Err(TreeError::NotASection("a.c".into())));
    }

    #[test]
    fn differences_name_each_value_once_and_rebuild_the_other_tree() {
        let cases = [
            (json!({}), json!({"a": {"b": 1}}), "+ a.b 1\n"),
            (json!({"a": {"b": 1}}), json!({}), "- a.b 1\n"),
            (json!({"a": [1, 2]}), json!({"a": [1]}), "- a [1,2]\n+ a [1]\n"),
            (json!({"a": 1}), json!({"a": {"b": 2}}), "- a 1\n+ a {\"b\":2}\n"),
            (json!({}), json!({"a": {}}), "+ a {}\n"),
            (json!({"a": {}}), json!({"a": {"b": {}}}), "+ a.b {}\n"),
            (json!({"a": 1, "b": 2}), json!({"b": 3, "c": 4}), "- a 1\n- b 2\n+ b 3\n+ c 4\n"),
        ];
        for (before, after, want) in cases {
            let (before, after) = (t(before), t(after));
            let changes = masked_changes(&before, &after);
            assert_eq!(text(&changes), want, "{before:?} {after:?}");
            let mut rebuilt = before.clone();
            for change in &changes {
                match &change.after {
                    Some(value) => set(&mut rebuilt, &k(&change.path), t(value.clone())).unwrap(),
                    None => delete(&mut rebuilt, &k(&change.path)).unwrap(),
                }
            }
            // A section may remain empty after its last value is deleted.
            assert_eq!(differences(&rebuilt, &after).len(), usize::from(after == t(json!({}))));
        }
        assert_eq!(masked_changes(&t(json!({"a": 1})), &t(json!({"a": 1}))), []);
    }

    #[test]
    fn an_edited_copy_diffs_and_serializes_correctly() {
        let item =
            |n: usize| (format!("i{n:04}"), json!({ "text": "x".repeat(n % 7), "list": [n] }));
        let value = json!({ "all": (0..500).map(item).collect::<serde_json::Map<_, _>>() });
        let tree = t(value.clone());
        assert_eq!(Value::from(&tree), value);
        let written = |tree: &Tree| {
            let mut text = Vec::new();
            tree.write(&mut text);
            assert_eq!(text, serde_json::to_vec(tree).unwrap());
            String::from_utf8(text).unwrap()
        };
        assert_eq!(written(&tree), value.to_string());
        let rest = json!({ "author": "ann" });
        let whole = json!({ "tree": value, "author": "ann" });
        for (rest, whole) in [(rest, whole), (json!({}), json!({ "tree": value }))] {
            let text = tree.embed("tree", &rest);
            assert_eq!(serde_json::from_slice::<Value>(&text).unwrap(), whole);
        }
        let mut other = tree.clone();
        set(&mut other, &k("all.i0300.text"), t(json!("new"))).unwrap();
        delete(&mut other, &k("all.i0400")).unwrap();
        let paths: Vec<_> = differences(&tree, &other).into_iter().map(|d| path(&d.keys)).collect();
        assert_eq!(paths, ["all.i0300.text", "all.i0400.list", "all.i0400.text"]);
        assert!(written(&other).contains("\"text\":\"new\""));
        // A freshly parsed tree shares nothing.
        assert_eq!(differences(&t(value), &other).len(), 3);
    }

    #[test]
    fn excessive_nesting_is_rejected_with_its_path() {
        let nested = |levels: usize| (0..levels).fold(json!(1), |inner, _| json!([inner]));
        let check = |tree: Value| check_depth(&t(json!({ "system": 1 })), &t(tree));
        assert_eq!(check(json!({ "system": nested(DEPTH_MAX - 1) })), Ok(()));
        let sections = |levels: usize| (0..levels).fold(json!(1), |inner, _| json!({ "s": inner }));
        assert_eq!(check(sections(DEPTH_MAX)), Ok(()));
        for deep in [nested(126), sections(DEPTH_MAX - 1), sections(126)] {
            let tree = json!({ "system": { "name": "south" }, "x": { "y.z": deep } });
            let Err(ApiError::Invalid { errors }) = check(tree) else { panic!("too deep") };
            let path = keys(&errors[0].path).unwrap();
            assert_eq!((path.len(), &path[..2]), (DEPTH_MAX, &k("x.\"y.z\"")[..]), "{errors:?}");
        }
    }
}
