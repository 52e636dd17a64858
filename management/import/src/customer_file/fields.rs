//! The fields of a customer, and the titles of their columns.

use super::options::rate_unit;
use api::text::title_key;
use std::str::FromStr;

/// Declares each field once, with its name, its description and its normalised titles, least ambiguous first.
macro_rules! fields {
    ($($variant:ident $name:literal $label:literal $titles:literal)+) => {
        /// The meaning of a column.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Field {
            $(#[doc = $label] $variant,)+
        }

        impl Field {
            /// All fields.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the name used in the option `columns`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// Returns a short description.
            #[must_use]
            pub const fn label(self) -> &'static str {
                match self { $(Self::$variant => $label,)+ }
            }

            pub(super) fn titles(self) -> impl Iterator<Item = &'static str> {
                static TITLES: std::sync::LazyLock<Vec<Vec<&str>>> =
                    std::sync::LazyLock::new(|| vec![$($titles.split_whitespace().collect(),)+]);
                TITLES[self as usize].iter().copied()
            }
        }
    };
}

// The languages are English, Spanish, Portuguese, Indonesian, Russian, French and German.
fields! {
    Username "username" "Username or MAC address"
        "pppoelogin pppoeusername pppoeuser pppusername pppuser usernamepppoe userpppoe loginpppoe usuariopppoe \
         usuarioppp логинpppoe identifiantpppoe pppoebenutzer pppoebenutzername \
         username user login userid account subscriber usuario nombredeusuario nomedeusuario utilizador namapengguna \
         pengguna логин имяпользователя пользователь identifiant nomdutilisateur utilisateur benutzername benutzer \
         anmeldename mac macaddress direccionmac enderecomac alamatmac macадрес adressemac macadresse name"
    Password "password" "Password"
        "pppoepassword pppoepass ppppassword passwordpppoe contrasenapppoe clavepppoe senhapppoe парольpppoe \
         motdepassepppoe pppoepasswort password pass pwd secret cleartextpassword userpassword passwd \
         contrasena clave senha palavrapasse katasandi sandi пароль motdepasse passwort kennwort"
    ClearPassword "clear_password" "Password, even if it looks like a hash" ""
    FullName "full_name" "Name"
        "fullname customername circuitname name firstname nombrecompleto nombre nombres nomecompleto nome cliente \
         namalengkap namapelanggan nama фио имя абонент nomcomplet prenom kunde vorname \
         lastname apellido apellidos sobrenome фамилия nom nachname"
    Phone "phone" "Phone"
        "phone phonenumber telephone tel mobile mobilephone telefono movil celular telefone fone telepon nohp notelp hp \
         whatsapp телефон portable telefon mobil"
    RateDown "rate_down" "Download rate"
        "ratedown down download downstream downloadrate downloadspeed speeddownload downloadmax maxdown \
         maxdownload wisprbandwidthmaxdown pppddownstreamspeedlimit downrate bajada descarga velocidadbajada \
         velocidaddebajada velocidaddedescarga velocidadedownload velocidadededownload veldown unduh kecepatanunduh \
         kecepatandownload входящаяскорость скоростьприема debitdescendant descendant downloadgeschwindigkeit"
    RateUp "rate_up" "Upload rate"
        "rateup up upload upstream uploadrate uploadspeed speedupload uploadmax maxup maxupload \
         wisprbandwidthmaxup pppdupstreamspeedlimit uprate subida velocidadsubida velocidaddesubida velocidadeupload \
         velocidadedeupload velup unggah kecepatanunggah kecepatanupload исходящаяскорость скоростьотдачи debitmontant \
         uploadgeschwindigkeit"
    RateDownUp "rate_down_up" "Download/upload rates"
        "ratedownup speed velocidad velocidade kecepatan скорость debit vitesse geschwindigkeit bandbreite"
    RateUpDown "rate_up_down" "Upload/download rates" "rateupdown mikrotikratelimit"
    PlanRate "plan_rate" "Upload/download rates of the plan" "profileratelimit"
    GuaranteedDown "guaranteed_down" "Minimum download rate of LibreQoS" "downloadmin"
    GuaranteedUp "guaranteed_up" "Minimum upload rate of LibreQoS" "uploadmin"
    Address "address" "IPv4 address"
        "framedipaddress remoteaddress ipaddress ip ipv4 staticip fixedip ipaddr staticipcpe direccionip ipfija \
         enderecoip ipfixo alamatip ipадрес adresseip ipadresse address"
    Prefix "prefix" "IPv6 prefix"
        "prefix delegatedipv6prefix remoteipv6prefix ipv6delegated ipv6prefix ipv6"
    Routes "routes" "Routed networks" "routes framedroute ipv4route"
    Pool "pool" "Pool" "pool framedpool addrpool пул"
    Plan "plan" "Plan"
        "pppoeprofile plan planname profile package tariff product groupname mikrotikgroup planinternet paquete tarifa \
         nombredelplan perfil plano nomedoplano pacote paket namapaket названиетарифа tarifname \
         profil тариф тарифныйплан forfait offre abonnement tarif produkt tariffid srvid"
    State "state" "State"
        "state status active enabled isactive authtype enableuser addresslist addresslists mikrotikaddresslist \
         furthergroups estado estatus activo habilitado situacao ativo ativado cliativado aktif статус состояние активен \
         statut etat actif zustand aktiv"
    Suspended "suspended" "Suspended (yes or no)"
        "suspended disabled blocked blockaccess inactive disable suspendido bloqueado cortado inactivo suspenso inativo \
         desativado blokir diblokir nonaktif isolir заблокирован блокировка отключен suspendu bloque desactive gesperrt \
         deaktiviert bloqueo sperre"
    Expiry "expiry" "Expiry date"
        "expiration expirationdate expiry expirydate expires validuntil enddate expiresat expiredat expiretime \
         caducidad fechadecaducidad validade expiracao kadaluarsa kedaluwarsa berlakusampai действуетдо датаокончания \
         datedexpiration ablaufdatum gultigbis vertragsende"
    Service "service" "PPP service" "service"
    Note "note" "Note"
        "note notes comment comments remark remarks description nota notas comentario comentarios observaciones \
         observacao observacoes obs catatan keterangan комментарий примечание commentaire remarque bemerkung kommentar notiz"
    Skip "skip" "Do not import" ""
}

/// Titles of the second part of a name.
pub(super) const LAST_NAMES: &str = "lastname apellido apellidos sobrenome фамилия nom nachname";

impl FromStr for Field {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let key = title_key(text);
        Self::ALL.iter().copied().find(|field| title_key(field.name()) == key).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|field| field.name()).collect();
            format!("{text:?} is not a field; the fields are {}", names.join(", "))
        })
    }
}

impl Field {
    pub(super) fn has_title(self, key: &str) -> bool {
        self.titles().any(|title| title == key)
    }

    /// Returns the fields whose columns may hold this one's value.
    pub(super) fn related(self) -> Vec<Self> {
        let rates =
            [Self::RateDown, Self::RateUp, Self::RateDownUp, Self::RateUpDown, Self::PlanRate];
        let addresses = [Self::Address, Self::Pool, Self::Routes];
        let kind = [&rates[..], &addresses].into_iter().find(|kind| kind.contains(&self));
        kind.unwrap_or(&[self]).to_vec()
    }

    /// Whether several columns may have this field. Texts are joined, and the strictest state applies.
    pub(super) fn may_repeat(self) -> bool {
        matches!(self, Self::Note | Self::State | Self::Suspended | Self::FullName | Self::Skip)
    }
}

/// Splits a normalised title such as `downloadspeedkbps` into its name and its unit.
pub(super) fn split_unit(key: &str) -> (&str, Option<&'static str>) {
    let units = ["kbits", "mbits", "gbits", "kbit", "mbit", "gbit", "kbps", "mbps", "gbps"];
    let mut units =
        units.iter().chain(&["kbs", "mbs", "bits", "bps", "кбитс", "мбитс", "кбит", "мбит"]);
    let split = units.find_map(|unit| Some((key.strip_suffix(unit)?, rate_unit(unit))));
    split.unwrap_or((key, None))
}
