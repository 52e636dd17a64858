//! Finds what is missing or contested in a file, and the options that would settle it.
//!
//! Each step sees the file as the first answers of the earlier steps would have it. So one pass finds all questions, and
//! a preview shows the outcome of the first answers. A first answer must therefore never let a blocked customer in.

mod credentials;
mod rates;
mod states;

pub(super) use credentials::missing_password;

use super::columns::{Column, Columns};
use super::examples::{self, shortened};
use super::options::Options;
use super::sheet::Sheet;
use super::values::{are_varied, distinct};
use super::words::is_among;
use super::{Field, line_error};
use api::text::title_key;
use api::types::import::{ImportAnswer, ImportOption, ImportQuestion};

/// A search for one kind of question.
type Step = fn(&View<'_>) -> Vec<ImportQuestion>;

/// The steps, in the order in which their answers depend on each other.
pub(super) const STEPS: [Step; 15] = [
    credentials::login,
    credentials::password,
    credentials::access,
    attributes,
    states::missing_column,
    states::unknown_values,
    states::contradicting_dates,
    states::contradicting_columns,
    // The answer may have added a column of states.
    states::unknown_values,
    states::ambiguous_dates,
    states::future_dates,
    rates::missing_plan,
    rates::missing_column,
    rates::missing_unit,
    rates::untitled_plan,
];

/// Titles that have no bearing on a customer's service here.
const HARMLESS: &str = "id no nr number customerid clientid email mail emailaddress address street street1 street2 \
    streetaddress postaladdress billingaddress city town zip zipcode postcode country region company latitude longitude \
    lat lng lon gps created createdat creationdate updated updatedat dateadd lastonline lastupdate billingday batch \
    circuitid deviceid devicename hostname parentnode parentnodeid anchornodeid sqm takingipv4 takingipv6 nasipaddress \
    server localaddress profileremoteaddress lastloggedout lastcallerid lastdisconnectreason \
    simultaneoususe servicetype framedprotocol framedmtu framedcompression fallthrough replymessage acctinteriminterval \
    correo correoelectronico direccion ciudad localidad barrio pais cedula dni empresa codigo \
    endereco numero complemento bairro cidade cep uf cpf cnpj cpfcnpj rg \
    alamat kota desa kecamatan nik ktp адрес город улица дом квартира почта договор \
    adresse ville codepostal pays courriel societe anschrift strasse hausnummer plz ort stadt land firma kundennummer \
    diachi";
/// Words of titles about places, equipment, prices and history.
const HARMLESS_WORDS: &str = "address street city town village area zone zona district region province county country location site \
    tower torre ap sector pop olt pon odp nap cto port vlan nas node nodo router model modelo serial sn device equipment \
    technology fee price cost amount precio valor mensal* mensual* preco prezzo canone prix preis harga цена cena \
    install* instal* pasang created joined signup registered registration start since birth* alta cadastro \
    email mail phone mobile contact agent technician gender currency \
    citta comune indirizzo provincia municipio colonia wilayah район miasto adres mesto plaats woonplaats";
/// An attribute with more different values than this, most of them used once, only identifies its customer.
const FEW_VALUES: usize = 20;

/// A file as the options and the earlier answers have it.
pub(super) struct View<'a> {
    pub(super) sheet: &'a Sheet,
    pub(super) columns: &'a Columns,
    pub(super) options: &'a Options,
}

impl View<'_> {
    fn values(&self, column: &Column) -> Vec<&str> {
        self.sheet.values(column.at)
    }

    /// Whether a column holds the name of each customer's sheet.
    fn has_sheet_names(&self, column: &Column) -> bool {
        self.sheet.sheet_names_at == Some(column.at)
    }

    /// Creates a question about a column, or with an empty title about the header.
    fn ask(&self, title: &str, message: String, answers: Vec<ImportAnswer>) -> ImportQuestion {
        question(self.sheet.line, title, message, answers)
    }

    /// Returns a column's title with its first values.
    fn label(&self, column: &Column) -> String {
        let title = shortened(&column.title);
        let examples = examples::of(column, self.sheet, self.columns, self.options);
        if examples.is_empty() {
            format!("{title:?}")
        } else {
            format!("{title:?}: {}", examples.join(", "))
        }
    }
}

/// Creates a question about a line and, optionally, a column.
#[must_use]
pub fn question(
    line: u64,
    column: &str,
    message: String,
    answers: Vec<ImportAnswer>,
) -> ImportQuestion {
    let error = line_error(line, column, message);
    ImportQuestion { path: error.path, message: error.message, answers }
}

/// Returns the answers to the question of which state a value means, strictest first.
#[must_use]
pub fn state_answers(value: &str) -> Vec<ImportAnswer> {
    let name = title_key(value);
    let meanings = [
        ("suspended", "no access"),
        ("restricted", "only the walled garden"),
        ("active", "full access"),
        ("skip", "leave these rows out"),
    ];
    let answers = meanings.map(|(state, meaning)| {
        ImportAnswer::new(ImportOption::States, format!("{name}={state}"), meaning)
    });
    answers.into()
}

/// Returns the answer that gives a column a field.
fn read_as(column: &Column, field: Field, meaning: impl Into<String>) -> ImportAnswer {
    let value = format!("{}={}", column.option_name, field.name());
    ImportAnswer::new(ImportOption::Columns, value, meaning)
}

/// Whether a column's title is known to have no bearing on the service, or is that of a field that another column has.
fn is_harmless(column: &Column) -> bool {
    let is_spare = matches!(
        column.parsed.field(),
        Some(
            Field::Username
                | Field::Mac
                | Field::FullName
                | Field::Phone
                | Field::Email
                | Field::StreetAddress
                | Field::Note
        )
    );
    is_spare || is_among(HARMLESS, &column.parsed.key)
}

/// Whether a column's title suggests that it has no bearing on the service.
fn seems_harmless(column: &Column) -> bool {
    is_harmless(column) || column.parsed.has_word(HARMLESS_WORDS)
}

/// Asks about the attributes of a gateway or a RADIUS server that are not imported. Unlike the further columns of an
/// office's list, each of them has an effect on the customer today.
fn attributes(view: &View<'_>) -> Vec<ImportQuestion> {
    let mut questions = Vec::new();
    if !view.sheet.has_attributes() {
        return questions;
    }
    for column in view.columns.free().filter(|column| !is_harmless(column)) {
        let mut values = view.values(column);
        values.retain(|cell| *cell != "0");
        let title = &column.parsed;
        let mut answers = Vec::new();
        let message = if values.is_empty() {
            continue;
        } else if column.title.starts_with('/') {
            "is not imported, and may hold customers, a state or a rate"
        } else if title.has_word("caller* calling*") {
            "ties a login to a device, which is not supported"
        } else if title.mentions(Field::Password) {
            "is not imported: PPP needs the password in clear text"
        } else if title.has_word("pool") {
            answers.push(read_as(column, Field::Pool, "it names the customer's pool"));
            "may choose a pool"
        } else if title.has_word("filter list group redirect*") || title.mentions(Field::State) {
            answers.push(read_as(column, Field::State, "its values are states"));
            "may block a customer"
        } else if distinct(&values) > FEW_VALUES
            && are_varied(&values)
            && !title.has_word("rate limit* max")
        {
            continue;
        } else {
            "is not imported, and may set a state, a rate or an address. Give it a field with --column, or skip it"
        };
        answers.push(read_as(column, Field::Skip, "import the customers without it"));
        questions.push(view.ask(&column.title, message.to_owned(), answers));
    }
    questions
}
