//! The words for states in English, Spanish, Portuguese, Indonesian, Russian, French and German, as [`title_key`] writes them.

use api::text::title_key;
use api::types::local_user::UserState;

/// The group in which daloRADIUS puts disabled users.
pub(super) const DISABLED_GROUP: &str = "daloRADIUS-Disabled-Users";

const YES: &str =
    "yes y true on 1 si verdadero sim verdadeiro ya benar да истина oui vrai ja j wahr";
const NO: &str = "no n false off 0 falso nao tidak salah нет ложь non faux nein falsch";
/// Also the values of FreeRADIUS's `Auth-Type` that let a user log in.
const ACTIVE: &str = "active enabled online accept local pap chap \
    alta activo activa activado habilitado habilitada ativo ativa ativado liberado aktif \
    активен активна активный активно включен включена подключен работает незаблокирован \
    actif activee aktiv aktiviert freigeschaltet";
const SUSPENDED: &str = "suspended disabled inactive blocked stopped pending paused hidden archived terminated \
    cancelled canceled expired reject suspend daloradiusdisabledusers \
    suspendido suspendida suspendidos inactivo inactiva desactivado deshabilitado bloqueado bloqueada bloqueados \
    cortado cortada cortados corte cancelado cancelada retirado baja vencido pendiente moroso morosa noactivo \
    suspenso suspensa inativo inativa desativado desabilitado bloqueio pendente inadimplente \
    nonaktif tidakaktif blokir diblokir terblokir ditangguhkan berhenti putus kadaluarsa kedaluwarsa \
    заблокирован заблокирована заблокировано блокировка отключен отключена выключен неактивен неактивна \
    неактивный приостановлен приостановлена расторгнут удален \
    suspendu suspendue inactif desactive desactivee bloque bloquee resilie resiliee expire impaye \
    gesperrt inaktiv deaktiviert pausiert abgelaufen gekundigt nichtaktiv";
/// An Indonesian provider's "isolated" customer reaches only the payment page.
const RESTRICTED: &str = "restricted isolated restringido restringida restrito restrita isolir terisolir diisolir \
    ограничен ограничена restreint restreinte eingeschrankt";
/// Parts of names that providers give to the plans of debtors.
const DEBT: &str = "debt unpaid overdue block suspen expir isolir moros deud corte cortad bloq inadimpl blokir unggak reducid reduzid \
    долж блок impaye sperr";

pub(super) fn is_among(words: &str, key: &str) -> bool {
    words.split(' ').any(|word| word == key)
}

/// Parses yes or no.
pub(super) fn flag(cell: &str) -> Option<bool> {
    // Without its sign, -1 would be yes.
    if cell.starts_with('-') {
        return None;
    }
    let key = title_key(cell);
    if is_among(YES, &key) {
        Some(true)
    } else if is_among(NO, &key) {
        Some(false)
    } else {
        None
    }
}

pub(super) fn state(cell: &str) -> Option<UserState> {
    let key = title_key(cell);
    let all = [
        (ACTIVE, UserState::Active),
        (SUSPENDED, UserState::Suspended),
        (RESTRICTED, UserState::Restricted),
    ];
    all.into_iter().find(|(words, _)| is_among(words, &key)).map(|(_, state)| state)
}

/// Returns whether a plan's name suggests that its customers are blocked.
pub(super) fn is_debtors_plan(name: &str) -> bool {
    let key = title_key(name);
    DEBT.split(' ').any(|part| key.contains(part))
        || state(name).is_some_and(|state| state != UserState::Active)
}
