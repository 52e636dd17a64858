//! Fuzz target for the import of customer lists.

use api::types::import::ImportQuery;
use import::customer_file::CustomerFile;

pub(crate) fn read(data: &[u8]) {
    let decoded = import::text::decode(data, None);
    let file = CustomerFile::read(data, &ImportQuery::default(), model::UnixMs(0));
    if decoded.is_malformed {
        assert!(file.is_err(), "a file that is not valid {} is read", decoded.encoding.name());
    }
}
