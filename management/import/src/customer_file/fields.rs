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

// `titles` finds these inside longer titles too, such as "PPPoE login" or "Status do contrato".
fields! {
    Username "username" "Username or MAC address"
        "username user login loginname loginid logon uname usr usernamemac loginmac usernameormac usuario nombredeusuario \
         nomedeusuario nombreusuario utilizador namapengguna pengguna namauser логин имяпользователя пользователь логін \
         identifiant nomdutilisateur utilisateur benutzername benutzer anmeldename benutzerkennung zugangskennung \
         nutzername utente nomeutente gebruikersnaam gebruiker inlognaam uzytkownik nazwauzytkownika uzivatel \
         uzivatelskejmeno prihlasovacijmeno pouzivatel kullaniciadi kullanici utilizator numeutilizator felhasznalonev \
         felhasznalo korisnickoime потребител потребителскоиме anvandarnamn brugernavn brukernavn kayttajatunnus \
         ονομαχρηστη tendangnhap اسمالمستخدم نامکاربری 用户名 ユーザー名"
    Mac "mac" "MAC address, for rows without a username"
        "mac macaddress macaddr macid hardwareaddress hwaddress cpemac routermac devicemac direccionmac enderecomac alamatmac \
         macадрес macадреса adressemac macadresse indirizzomac macadres adresmac macadresa adresamac macadresi mac地址"
    Password "password" "Password"
        "password pass pwd secret cleartextpassword userpassword passwd pw contrasena clave senha palavrapasse katasandi sandi \
         пароль motdepasse mdp passwort kennwort paroladordine wachtwoord haslo heslo sifre sifresi parola jelszo lozinka \
         парола losenord adgangskode passord salasana κωδικοςπροσβασης matkhau كلمةالمرور كلمةالسر رمزعبور 密码 パスワード"
    ClearPassword "clear_password" "Password, even if it looks like a hash" ""
    FullName "full_name" "Name"
        "fullname customername circuitname name firstname nombrecompleto nombre nombres nomecompleto nome cliente \
         namalengkap namapelanggan nama фио имя абонент nomcomplet prenom kunde vorname customer client nominativo \
         ragionesociale intestatario razaosocial nombreyapellido naam klant imieinazwisko imie klient jmeno zakaznik adsoyad \
         adisoyadi nume nev піб име namn navn hoten tenkhachhang الاسم 姓名 \
         lastname surname apellido apellidos sobrenome фамилия nom nachname cognome achternaam nazwisko prijmeni"
    Phone "phone" "Phone"
        "phone phonenumber telephone tel mobile mobilephone telefono movil celular telefone fone telepon nohp notelp hp \
         whatsapp телефон portable telefon mobil cell cellphone cellulare telefoon telefonnummer handy 电话"
    Email "email" "Email"
        "email emailaddress mail customeremail clientemail contactemail correo correoelectronico courriel emailadresse почта"
    StreetAddress "street_address" "Street address"
        "streetaddress installationaddress installaddress street street1 address1 addressline1 postaladdress direccion endereco alamat адрес adresse \
         anschrift strasse indirizzo adres diachi \
         street2 address2 addressline2 housenumber hausnummer zip zipcode postcode plz codepostal city town ciudad cidade kota город ville ort stadt"
    MaxSessions "max_sessions" "Simultaneous sessions" "maxsessions"
    RateDown "rate_down" "Download rate"
        "ratedown down download downstream downloadrate downloadspeed speeddownload downloadmax maxdown \
         maxdownload wisprbandwidthmaxdown pppddownstreamspeedlimit downrate bajada descarga velocidadbajada \
         velocidaddebajada velocidaddedescarga velocidadedownload velocidadededownload veldown unduh kecepatanunduh \
         kecepatandownload входящаяскорость скоростьприема debitdescendant descendant downloadgeschwindigkeit \
         downspeed speeddown velocitadownload"
    RateUp "rate_up" "Upload rate"
        "rateup up upload upstream uploadrate uploadspeed speedupload uploadmax maxup maxupload \
         wisprbandwidthmaxup pppdupstreamspeedlimit uprate subida velocidadsubida velocidaddesubida velocidadeupload \
         velocidadedeupload velup unggah kecepatanunggah kecepatanupload исходящаяскорость скоростьотдачи debitmontant \
         uploadgeschwindigkeit upspeed speedup velocitaupload"
    RateDownUp "rate_down_up" "Download/upload rates"
        "ratedownup downloadupload downup speed velocidad velocidade kecepatan скорость debit vitesse geschwindigkeit \
         bandbreite bandwidth velocita snelheid predkosc rychlost hiz viteza швидкість"
    RateUpDown "rate_up_down" "Upload/download rates" "rateupdown mikrotikratelimit"
    PlanRate "plan_rate" "Upload/download rates of the plan" "profileratelimit"
    GuaranteedDown "guaranteed_down" "Minimum download rate of LibreQoS" "downloadmin"
    GuaranteedUp "guaranteed_up" "Minimum upload rate of LibreQoS" "uploadmin"
    Address "address" "IPv4 address"
        "framedipaddress remoteaddress ipaddress ip ipv4 staticip fixedip ipaddr staticipcpe direccionip ipfija \
         enderecoip ipfixo alamatip ipадрес adresseip ipadresse staticipaddress fixedipaddress ipv4address ipestatica ipfixe \
         festeip indirizzoip ipstatico ipadres adresip ipadresa adresaip ipadresi statikip ipадреса ip地址 address"
    Prefix "prefix" "IPv6 prefix"
        "prefix delegatedipv6prefix remoteipv6prefix ipv6delegated ipv6prefix ipv6"
    Routes "routes" "Routed networks" "routes framedroute ipv4route"
    Pool "pool" "Pool" "pool framedpool addrpool пул"
    Plan "plan" "Plan"
        "plan planname profile package tariff product groupname mikrotikgroup planinternet paquete tarifa \
         nombredelplan perfil plano nomedoplano pacote paket namapaket названиетарифа tarifname \
         profil тариф тарифныйплан forfait offre abonnement tarif produkt tariffid srvid \
         tariffplan tariffname packagename productname profilename rateplan currentplan subscription formule \
         plans bundle speedplan dataplan dataservice actualprofile srvname \
         piano pianotariffario tariffa profilo offerta abbonamento pakket taryfa pakiet tarife abonament pachet csomag \
         dijcsomag тарифнийплан тарифа пакет πακετο goicuoc الباقة 套餐 プラン"
    State "state" "State"
        "state status active enabled isactive authtype enableuser addresslist addresslists mikrotikaddresslist \
         furthergroups estado estatus activo habilitado situacao ativo ativado cliativado aktif статус состояние активен \
         statut etat actif zustand aktiv currentstatus situacion stato attivo abilitato actief stan aktywny stav aktivni \
         durum durumu stare activ allapot statusz стан състояние tila κατασταση trangthai الحالة وضعیت 状态 状態"
    Suspended "suspended" "Suspended (yes or no)"
        "suspended disabled blocked blockaccess inactive disable suspendido bloqueado cortado inactivo suspenso inativo \
         desativado blokir diblokir nonaktif isolir заблокирован блокировка отключен suspendu bloque desactive gesperrt \
         deaktiviert bloqueo sperre locked barred cutoff bloqueio sospeso bloccato disabilitato geblokkeerd zablokowany \
         blokada blokovan suspendat blocat"
    Expiry "expiry" "Expiry date"
        "expiration expirationdate expiry expirydate expires validuntil enddate expiresat expiredat expiretime \
         caducidad fechadecaducidad validade expiracao kadaluarsa kedaluwarsa berlakusampai действуетдо датаокончания \
         datedexpiration ablaufdatum gultigbis vertragsende expireson expiredate validtill"
    ExpiryDayFirst "expiry_dmy" "Expiry date, day first" ""
    ExpiryMonthFirst "expiry_mdy" "Expiry date, month first" ""
    ExpiryEarlier "expiry_earlier" "Expiry date, the earlier of its two readings" ""
    Balance "balance" "Balance (suspends if negative)" ""
    Debt "debt" "Amount owed (suspends if positive)" ""
    Amount "amount" "Amount (suspends unless zero)" ""
    Service "service" "PPP service"
        "service connectiontype accesstype servicetype type connection protocol tipo tipoconexion tipoconexao typ тип"
    Note "note" "Note"
        "note notes comment comments remark remarks description nota notas comentario comentarios observaciones \
         observacao observacoes obs catatan keterangan комментарий примечание commentaire remarque bemerkung kommentar notiz \
         bemerkungen annotazioni opmerking opmerkingen uwagi poznamka aciklama observatii megjegyzes примітка 备注"
    StateNote "state_note" "Note that may say \"suspended\"" ""
    Skip "skip" "Do not import" ""
}

/// Titles of the second part of a name.
pub(super) const LAST_NAMES: &str = "lastname surname apellido apellidos sobrenome фамилия nom nachname cognome achternaam \
    nazwisko prijmeni";

/// Titles of the further parts of a street address.
pub(super) const ADDRESS_PARTS: &str = "street2 address2 addressline2 housenumber hausnummer zip zipcode postcode plz codepostal city town ciudad \
    cidade kota город ville ort stadt";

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
        self.is_state()
            || self.is_expiry()
            || matches!(self, Self::Note | Self::FullName | Self::StreetAddress | Self::Skip)
    }

    /// Whether a column with this field says who is blocked. An expiry date does so only by inference.
    pub(super) fn is_state(self) -> bool {
        matches!(
            self,
            Self::State
                | Self::Suspended
                | Self::StateNote
                | Self::Balance
                | Self::Debt
                | Self::Amount
        )
    }

    pub(super) fn is_expiry(self) -> bool {
        matches!(
            self,
            Self::Expiry | Self::ExpiryDayFirst | Self::ExpiryMonthFirst | Self::ExpiryEarlier
        )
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
