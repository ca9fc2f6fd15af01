//! The attributes of persons in Thunderbird, Active Directory and OpenLDAP (RFC 2798, 4519, 4524), in lower case.

use std::sync::LazyLock;

use crate::contacts::files::{
    draft::{
        Meanings,
        Target::{self, *},
        meanings,
    },
    postal::Part,
};

/// Targets with their label and their attributes.
const ATTRIBUTES: &[(Target, &str, &str)] = &[
    (DisplayName, "", "displayname display-name"),
    (CommonName, "", "cn commonname name"),
    (Name(0), "", "sn surname"),
    (Name(1), "", "givenname gn"),
    (Name(2), "", "middlename"),
    (Name(3), "", "personaltitle"),
    (Name(4), "", "generationqualifier"),
    (Text("NICKNAME"), "", "mozillanickname xmozillanickname"),
    (Organization(0), "", "o company organizationname"),
    (Organization(1), "", "ou department organizationalunitname departmentnumber orgunit"),
    (Text("TITLE"), "", "title"),
    (Text("X-OFFICE"), "", "physicaldeliveryofficename roomnumber"),
    (Email, "", "mail rfc822mailbox mozillasecondemail xmozillasecondemail othermailbox proxyaddresses targetaddress"),
    (Email, "", "mailalternateaddress maillocaladdress"),
    (Phone, "work", "telephonenumber othertelephone"),
    (Phone, "home", "homephone hometelephonenumber otherhomephone"),
    (Phone, "mobile", "mobile mobiletelephonenumber cellphone othermobile"),
    (Phone, "work fax", "facsimiletelephonenumber fax officefax otherfacsimiletelephonenumber"),
    (Phone, "pager", "pager pagerphone pagertelephonenumber otherpager"),
    (Phone, "car", "carphone"),
    (Phone, "isdn", "internationalisdnnumber"),
    (Phone, "IP", "ipphone otheripphone"),
    (Phone, "Assistant", "telephoneassistant"),
    (Url, "", "labeleduri url wwwhomepage"),
    (Url, "work", "mozillaworkurl workurl"),
    (Url, "home", "mozillahomeurl homeurl"),
    (Postal(Part::PostBox), "work", "postofficebox"),
    (Postal(Part::Street), "work", "street streetaddress"),
    (Postal(Part::Extended), "work", "mozillaworkstreet2"),
    (Postal(Part::City), "work", "l locality localityname"),
    (Postal(Part::Region), "work", "st stateorprovincename"),
    (Postal(Part::PostalCode), "work", "postalcode zip"),
    (Postal(Part::Country), "work", "co friendlycountryname"),
    (Postal(Part::CountryCode), "work", "c countryname"),
    (Postal(Part::Formatted), "work", "postaladdress"),
    (Postal(Part::Street), "home", "mozillahomestreet homestreet"),
    (Postal(Part::Extended), "home", "mozillahomestreet2"),
    (Postal(Part::City), "home", "mozillahomelocalityname"),
    (Postal(Part::Region), "home", "mozillahomestate"),
    (Postal(Part::PostalCode), "home", "mozillahomepostalcode"),
    (Postal(Part::Country), "home", "mozillahomecountryname"),
    (Postal(Part::Formatted), "home", "homepostaladdress"),
    (Birth(0), "", "birthyear"),
    (Birth(1), "", "birthmonth"),
    (Birthday, "", "birthday birthdate dateofbirth"),
    (Relation, "Manager", "manager"),
    (Relation, "Assistant", "secretary assistant msexchassistantname"),
    (Categories, "", "businesscategory"),
    (Note, "", "description info notes comment"),
    (Text("X-CUSTOM1"), "", "mozillacustom1 custom1"),
    (Text("X-CUSTOM2"), "", "mozillacustom2 custom2"),
    (Text("X-CUSTOM3"), "", "mozillacustom3 custom3"),
    (Text("X-CUSTOM4"), "", "mozillacustom4 custom4"),
    (Detail, "Screen Name", "nsaimid"),
    // The bookkeeping of programs and servers, and the logins of accounts.
    (Derived, "", "objectclass changetype initials mozillausehtmlmail xmozillausehtmlmail"),
    (Derived, "", "structuralobjectclass entryuuid entrycsn entrydn creatorsname createtimestamp modifiersname"),
    (Derived, "", "modifytimestamp subschemasubentry hassubordinates contextcsn"),
    (Derived, "", "uid uidnumber gidnumber homedirectory loginshell"),
    (Derived, "", "distinguishedname instancetype whencreated whenchanged usncreated usnchanged objectguid objectsid"),
    (Derived, "", "objectcategory dscorepropagationdata countrycode codepage useraccountcontrol badpwdcount"),
    (Derived, "", "badpasswordtime lastlogoff lastlogon lastlogontimestamp logoncount pwdlastset primarygroupid"),
    (Derived, "", "accountexpires samaccountname samaccounttype userprincipalname showinaddressbook mailnickname"),
];

/// The target and the label of an attribute.
pub(in crate::contacts::files) fn meaning(attribute: &str) -> Option<(Target, &'static str)> {
    static MEANINGS: LazyLock<Meanings> = LazyLock::new(|| meanings(ATTRIBUTES));
    MEANINGS.get(attribute).copied()
}
