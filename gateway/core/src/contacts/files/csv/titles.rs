//! The titles of columns in the English, German and French files of Outlook and Thunderbird, and in those of Google and
//! PowerShell. They are compared as keys: folded, and with letters only.

use std::sync::LazyLock;

use crate::contacts::{
    files::{
        draft::{
            Meanings,
            Target::{self, *},
            meanings,
        },
        ldif,
        postal::Part,
    },
    fold,
};

/// Targets with their label and their keys.
const TITLES: &[(Target, &str, &str)] = &[
    (DisplayName, "", "displayname fullname anzeigename vollstandigername nomaafficher nomcomplet"),
    (CommonName, "", "name contact contactname kontakt ansprechpartner"),
    (Name(0), "", "lastname familyname surname nachname familienname zuname nom nomdefamille"),
    (Name(1), "", "firstname givenname forename vorname prenom"),
    (Name(2), "", "middlename additionalname weiterevornamen zweitervorname deuxiemeprenom"),
    (Name(3), "", "title nameprefix prefix salutation anrede titel titre civilite"),
    (Name(4), "", "suffix namesuffix namenszusatz suffixe"),
    (Text("NICKNAME"), "", "nickname spitzname surnom"),
    (Text("X-MAIDENNAME"), "", "maidenname geburtsname"),
    (Text("X-PHONETIC-FIRST-NAME"), "", "phoneticfirstname givennameyomi givenyomi vornameyomi"),
    (Text("X-PHONETIC-MIDDLE-NAME"), "", "phoneticmiddlename additionalnameyomi"),
    (Text("X-PHONETIC-LAST-NAME"), "", "phoneticlastname familynameyomi surnameyomi nachnameyomi"),
    (Text("X-PHONETIC-ORG"), "", "organizationyominame companyyomi"),
    (Text("SORT-STRING"), "", "fileas"),
    (
        Organization(0),
        "",
        "company companyname organization organisation organizationname firma unternehmen societe entreprise",
    ),
    (Organization(1), "", "department organizationdepartment abteilung service"),
    (Text("TITLE"), "", "jobtitle organizationtitle position arbeitstitel funktion fonction poste"),
    (Text("ROLE"), "", "profession occupation organizationjobdescription beruf"),
    (Text("X-OFFICE"), "", "office officelocation organizationlocation buro bureau"),
    (Email, "", "email emails emailaddress emailaddresses emailvalue mail mailaddress primaryemail secondaryemail"),
    (Email, "", "primarysmtpaddress windowsemailaddress externalemailaddress"),
    (Email, "", "emailadresse mailadresse primareemailadresse sekundareemailadresse"),
    (Email, "", "adressedemessagerie adressedecourrier courriel adresseemail adressemail adresseelectronique"),
    (
        Email,
        "",
        "adresseemailprincipale adresseemailsecondaire adresseelectroniqueprincipale adresseelectroniquesecondaire",
    ),
    (
        EmailName,
        "",
        "emaildisplayname emailangezeigtername nomcompletdeladressedemessagerie nomcompletdeladressedecourrier",
    ),
    (Phone, "work", "phone phonenumber telephone officephone tel telefon telefonnummer"),
    (Phone, "", "phonevalue"),
    (
        Phone,
        "mobile",
        "mobile mobilephone mobilenumber cell cellphone mobil mobiltelefon mobiltelnr handy telmobile portable",
    ),
    (Phone, "work fax", "fax faxnumber faxnummer telefax telecopie"),
    (Phone, "pager", "pager pagernumber pagernummer recepteurderadiomessagerie"),
    (Phone, "main", "primaryphone haupttelefon telephoneprincipal"),
    (Phone, "work main", "companymainphone companymaintelephone telefonfirma telephonesociete"),
    (Phone, "car", "carphone autotelefon telephonevoiture"),
    (Phone, "isdn", "isdn rnis"),
    (Phone, "Assistant", "assistantsphone telefonassistent telephonedelassistante"),
    (Phone, "Callback", "callback ruckmeldung rappel"),
    (Phone, "Radio", "radiophone radiotelephone"),
    (Phone, "TTY/TDD", "ttytddphone telefonfurhorbehinderte telephonetddtty"),
    (Phone, "Telex", "telex"),
    (Url, "", "webpage website websitevalue homepage url webseite pageweb siteweb"),
    (Postal(Part::PostBox), "", "pobox addresspobox postfach bp boitepostale"),
    (Postal(Part::Extended), "", "extendedaddress addressextendedaddress adresszusatz"),
    (Postal(Part::Street), "", "street streetaddress addressstreet strasse rue"),
    (Postal(Part::Formatted), "", "address addressformatted adresse anschrift"),
    (Postal(Part::City), "", "city town addresscity ort stadt wohnort ville"),
    (Postal(Part::Region), "", "state county province stateorprovince region addressregion"),
    (Postal(Part::Region), "", "bundesland bundeslandkanton depregion paysetat"),
    (Postal(Part::PostalCode), "", "postalcode postcode zip zipcode addresspostalcode plz postleitzahl codepostal"),
    (Postal(Part::Country), "", "country countryregion countryorregion addresscountry land landregion pays paysregion"),
    (Birthday, "", "birthday birthdate dateofbirth geburtstag geburtsdatum anniversaire datedenaissance"),
    (Birth(0), "", "birthyear geburtsjahr anneedenaissance"),
    (Birth(1), "", "birthmonth geburtsmonat mois"),
    (Birth(2), "", "jour"),
    (Event, "Anniversary", "anniversary jahrestag hochzeitstag anniversairedemariageoufete"),
    (Event, "", "eventvalue"),
    (Relation, "Spouse", "spouse partner conjointe"),
    (Relation, "Child", "children kinder enfants"),
    (Relation, "Manager", "managersname namedesrvorgesetzten namedesdervorgesetzten responsable"),
    (Relation, "Assistant", "assistantsname assistentin nameassistent nomdelassistante"),
    (Relation, "", "relationvalue"),
    (Gender, "", "gender geschlecht sexe"),
    (Categories, "", "categories category labels groupmembership kategorien kategorie"),
    (Note, "", "notes note comment comments notizen notiz bemerkung bemerkungen kommentar remarques"),
    (Photo, "", "photo"),
    (Lines, "", "vcardlines"),
    (Text("X-CUSTOM1"), "", "custom benutzerdef divers"),
    (Detail, "", "customfieldvalue imvalue screenname messengername nomdelecran imaddress shortname subject"),
    (Detail, "", "user account billinginformation hobby keywords language location mileage referredby"),
    (Detail, "", "benutzer konto abrechnungsinformation stichworter sprache reisekilometer empfohlenvon"),
    (
        Detail,
        "",
        "utilisateur compte informationsfacturation passetemps motscles langue emplacement kilometrage recommandepar",
    ),
    (Text("FBURL"), "", "internetfreebusy internetfreigebucht disponibiliteinternet"),
    (Derived, "", "initials initialen initiales yominame emailtyp typedemessagerie typedecourrier"),
    (Setting, "", "priority private sensitivity prioritat privat vertraulichkeit priorite prive criteredediffusion"),
];

/// Labels with the words that stand for them before or after another title.
const PLACES: [(&str, &[&str]); 3] = [
    ("work", &["business", "work", "geschaftlich", "dienstlich", "bureau", "professionnel", "professionnelle"]),
    ("home", &["home", "personal", "privat", "domicile", "dudomicile", "personnel", "privee"]),
    ("other", &["other", "weitere", "weiterer", "weiteres", "weiterese", "weiteresr", "autre"]),
];

pub(super) fn key(title: &str) -> String {
    fold(title).replace(|c: char| !c.is_alphabetic(), "")
}

/// The target and the label for a key. Numbers are not part of it, so `E-mail 2 Address` is a further address.
pub(super) fn meaning(key: &str) -> Option<(Target, String)> {
    let plain = listed(key).or_else(|| ldif::attributes::meaning(key));
    plain.map(|(target, label)| (target, label.to_owned())).or_else(|| with_place(key))
}

fn listed(key: &str) -> Option<(Target, &'static str)> {
    static MEANINGS: LazyLock<Meanings> = LazyLock::new(|| meanings(TITLES));
    MEANINGS.get(key).copied()
}

/// Such as `Home Fax`, `Straße geschäftlich` and `Ville (bureau)`.
fn with_place(key: &str) -> Option<(Target, String)> {
    let mut words = PLACES.iter().flat_map(|(place, words)| words.iter().map(move |word| (*place, *word)));
    words.find_map(|(place, word)| {
        let (target, label) = listed(key.strip_prefix(word).or_else(|| key.strip_suffix(word))?)?;
        let label = format!("{place} {}", label.trim_start_matches("work").trim());
        matches!(target, Phone | Email | Url | Postal(_)).then(|| (target, label.trim().to_owned()))
    })
}
