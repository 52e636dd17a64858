//! Cache of recently parsed documents, keyed by content. Parsing a large document would otherwise double the cost of a
//! small change.

use std::any::Any;
use std::sync::{Arc, Mutex, PoisonError};

/// Entries per type: the current document and its successor.
const ENTRIES_PER_TYPE: usize = 2;

struct CacheEntry {
    text: Arc<[u8]>,
    value: Arc<dyn Any + Send + Sync>,
}

/// Newest last.
static CACHE: Mutex<Vec<CacheEntry>> = Mutex::new(Vec::new());

/// Returns the parsed document, calling `read` only on a cache miss.
///
/// # Errors
/// The error of `read`.
pub fn read<T: Any + Send + Sync, E>(
    text: &Arc<[u8]>,
    read: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<Arc<T>, E> {
    if let Some(value) = find(text) {
        return Ok(value);
    }
    let value = Arc::new(read(text)?);
    remember(Arc::clone(text), Arc::clone(&value));
    Ok(value)
}

fn find<T: Any + Send + Sync>(text: &Arc<[u8]>) -> Option<Arc<T>> {
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    let entry =
        cache.iter_mut().rev().find(|entry| entry.value.is::<T>() && entry.text == *text)?;
    // Share the buffer, so that the next comparison is a pointer check.
    entry.text = Arc::clone(text);
    Arc::clone(&entry.value).downcast().ok()
}

/// Adds a parsed document to the cache.
pub fn remember<T: Any + Send + Sync>(text: Arc<[u8]>, value: Arc<T>) {
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    let of_type = |entry: &CacheEntry| entry.value.is::<T>();
    if cache.iter().filter(|entry| of_type(entry)).count() >= ENTRIES_PER_TYPE
        && let Some(oldest) = cache.iter().position(of_type)
    {
        cache.remove(oldest);
    }
    cache.push(CacheEntry { text, value });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    struct Parsed(String);

    #[test]
    fn equal_text_is_parsed_once() {
        let text = |n: usize| Arc::<[u8]>::from(format!("text {n}").as_bytes());
        let mut reads = 0;
        let mut reads_after = |n: usize| {
            let parsed = read(&text(n), |bytes| {
                reads += 1;
                String::from_utf8(bytes.to_vec()).map(Parsed)
            });
            assert_eq!(parsed.unwrap().0, format!("text {n}"));
            reads
        };
        assert_eq!(
            [reads_after(1), reads_after(1), reads_after(2), reads_after(1), reads_after(2)],
            [1, 1, 2, 2, 2]
        );
        assert_eq!(
            [reads_after(3), reads_after(2), reads_after(3), reads_after(1)],
            [3, 3, 3, 4],
            "the oldest is evicted"
        );
        remember(text(9), Arc::new(Parsed("text 9".to_owned())));
        assert_eq!(reads_after(9), 4, "an inserted document is cached");
    }
}
