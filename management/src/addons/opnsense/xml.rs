//! Reads XML into a tree of bounded size. Attributes are not needed, and entities cannot be declared.

use api::types::opnsense::OpnsenseRequest;
use quick_xml::events::Event;

const DEPTH_MAX: usize = 32;
const ELEMENTS_MAX: usize = 500_000;

/// A file that is not XML, or exceeds a limit of the parser.
#[derive(Debug, thiserror::Error)]
pub(super) enum XmlError {
    #[error("is larger than {} MiB; export it without RRD data", OpnsenseRequest::XML_BYTES_MAX >> 20)]
    TooLarge,
    #[error("is encrypted; export it without a password")]
    Encrypted,
    #[error("is not well-formed at byte {position}: {error}")]
    Malformed { position: u64, error: quick_xml::Error },
    #[error("is more than {DEPTH_MAX} elements deep")]
    TooDeep,
    #[error("has more than {ELEMENTS_MAX} elements")]
    TooManyElements,
    #[error("has a DOCTYPE, which is not allowed")]
    DocType,
    #[error("is not XML")]
    NotXml,
    #[error("ends before its last closing tag; it may be cut off")]
    Truncated,
}

#[derive(Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    text: String,
    pub(super) children: Vec<Self>,
}

impl Element {
    /// Returns the elements at a path such as `nat/rule`, in which `*` matches any name.
    pub(super) fn all(&self, path: &str) -> Vec<&Self> {
        path.split('/').fold(vec![self], |parents, name| {
            parents
                .into_iter()
                .flat_map(|parent| &parent.children)
                .filter(|child| name == "*" || child.name == name)
                .collect()
        })
    }

    /// Returns the text at a path; empty if there is no such element.
    pub(super) fn text(&self, path: &str) -> &str {
        self.all(path).first().map_or("", |element| element.text.trim())
    }

    /// Returns the first text at these paths that is not empty.
    pub(super) fn first_text(&self, paths: &[&str]) -> &str {
        paths.iter().map(|path| self.text(path)).find(|text| !text.is_empty()).unwrap_or_default()
    }

    /// Whether an option is on. Older formats have an empty element for that, newer ones `1` or `0`.
    pub(super) fn flag(&self, path: &str) -> bool {
        self.all(path).first().is_some_and(|element| element.text.trim() != "0")
    }
}

/// Returns the root element.
pub(super) fn parse(xml: &str) -> Result<Element, XmlError> {
    if xml.len() > OpnsenseRequest::XML_BYTES_MAX {
        return Err(XmlError::TooLarge);
    }
    if xml.trim_start().starts_with("---- BEGIN config.xml") {
        return Err(XmlError::Encrypted);
    }
    let mut reader = quick_xml::Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;

    // The elements whose closing tag is still to come, outermost first.
    let mut open = Vec::<Element>::new();
    let mut count = 0;
    loop {
        let event = reader
            .read_event()
            .map_err(|error| XmlError::Malformed { position: reader.error_position(), error })?;
        let text = match event {
            Event::Start(_) if open.len() == DEPTH_MAX => {
                return Err(XmlError::TooDeep);
            }
            Event::Start(_) if count == ELEMENTS_MAX => {
                return Err(XmlError::TooManyElements);
            }
            Event::Start(start) => {
                count += 1;
                open.push(Element { name: start.name().as_ref().to_owned(), ..Element::default() });
                continue;
            }
            Event::End(_) => {
                let closed = open.pop().unwrap_or_default();
                let Some(parent) = open.last_mut() else { return Ok(closed) };
                parent.children.push(closed);
                continue;
            }
            Event::Text(text) => text.to_string(),
            Event::CData(text) => text.to_string(),
            Event::GeneralRef(name) => {
                // A reference to an unknown entity is kept as text.
                let reference = format!("&{};", &*name);
                quick_xml::escape::unescape(&reference)
                    .map_or_else(|_| reference.clone(), Into::into)
            }
            Event::DocType(_) => return Err(XmlError::DocType),
            Event::Eof if open.is_empty() => return Err(XmlError::NotXml),
            Event::Eof => {
                return Err(XmlError::Truncated);
            }
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => continue,
        };
        // Only the text of leaves is needed. Text between child elements is indentation.
        if let Some(element) = open.last_mut()
            && element.children.is_empty()
        {
            element.text.push_str(&text);
        }
    }
}
