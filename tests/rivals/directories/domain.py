#!/usr/bin/python3
"""Fills a fresh Samba domain for tests: Exchange's attributes in the schema, a small company, a service account, a keytab.

usage: domain.py FOLDER USERS        (FOLDER: created by `samba-tool domain provision --targetdir`; no server may be using it)

- user1 to userN, each with three addresses, an X500 address and a photo; the odd ones have their mailbox on Exchange,
  the even ones here. Their password is Secret.Pa55.
- left is disabled. info is a shared mailbox, so its account is disabled too, but it still receives mail.
- Groups: team contains user1 to user5; staff contains team and user6; everybody contains staff.
- External contacts: partner1 to partner3.
- svc-mail is the mail server's service account; it may read changes (DirSync) and deleted objects.
- FOLDER/mail.keytab has the keys of imap/, smtp/ and pop/ for mail.corp.example and localhost.
"""
import base64
import sys

import ldb
import samba.dckeytab  # adds export_keytab to Net
from samba.auth import system_session
from samba.credentials import Credentials
from samba.dcerpc import security
from samba.ndr import ndr_pack, ndr_unpack
from samba.net import Net
from samba.param import LoadParm
from samba.samdb import SamDB

BASE, DOMAIN, PASSWORD = "DC=corp,DC=example", "corp.example", "Secret.Pa55"
COMPANY = f"OU=Company,{BASE}"

STRING, INTEGER, LARGE, BOOLEAN, BINARY, NAME = (("2.5.5.12", 64), ("2.5.5.9", 2), ("2.5.5.16", 65), ("2.5.5.8", 1),
                                                 ("2.5.5.10", 4), ("2.5.5.1", 127))
# Attributes that Exchange's setup adds to the schema: LDAP name, CN, OID, syntax. (proxyAddresses, legacyExchangeDN and
# thumbnailPhoto exist in every Active Directory.)
EXCHANGE = [
    ("mailNickname", "ms-Exch-Mail-Nickname", "1.2.840.113556.1.2.447", STRING),
    ("targetAddress", "ms-Exch-Target-Address", "1.2.840.113556.1.2.352", STRING),
    ("homeMDB", "ms-Exch-Home-MDB", "1.2.840.113556.1.2.244", NAME),
    ("altRecipient", "ms-Exch-Alt-Recipient", "1.2.840.113556.1.2.126", NAME),
    ("deliverAndRedirect", "ms-Exch-Deliver-And-Redirect", "1.2.840.113556.1.2.190", BOOLEAN),
    ("extensionAttribute1", "ms-Exch-Extension-Attribute-1", "1.2.840.113556.1.2.423", STRING),
    ("mDBStorageQuota", "ms-Exch-MDB-Storage-Quota", "1.2.840.113556.1.2.266", INTEGER),
    ("mDBOverHardQuotaLimit", "ms-Exch-MDB-Over-Hard-Quota-Limit", "1.2.840.113556.1.4.7000.102.11037", INTEGER),
    ("mDBUseDefaults", "ms-Exch-MDB-Use-Defaults", "1.2.840.113556.1.2.309", BOOLEAN),
    ("msExchRequireAuthToSendTo", "ms-Exch-RequireAuthToSendTo", "1.2.840.113556.1.4.5062", BOOLEAN),
    ("msExchHomeServerName", "ms-Exch-Home-Server-Name", "1.2.840.113556.1.4.7000.102.47", STRING),
    ("msExchHideFromAddressLists", "ms-Exch-Hide-From-Address-Lists", "1.2.840.113556.1.4.7000.102.73", BOOLEAN),
    ("msExchMailboxGuid", "ms-Exch-Mailbox-Guid", "1.2.840.113556.1.4.7000.102.11058", BINARY),
    ("msExchRecipientDisplayType", "ms-Exch-Recipient-Display-Type", "1.2.840.113556.1.4.7000.102.50730", INTEGER),
    ("msExchRecipientTypeDetails", "ms-Exch-Recipient-Type-Details", "1.2.840.113556.1.4.7000.102.50855", LARGE),
    ("publicDelegates", "ms-Exch-Public-Delegates", "1.2.840.113556.1.2.238", NAME),
    ("authOrig", "ms-Exch-Auth-Orig", "1.2.840.113556.1.2.129", NAME),
    ("dLMemSubmitPerms", "ms-Exch-DL-Mem-Submit-Perms", "1.2.840.113556.1.2.144", NAME),
]
ORGANISATION = "/o=Corp/ou=Exchange Administrative Group (FYDIBOHF23SPDLT)/cn=Recipients/cn="
# userAccountControl
NORMAL, DISABLED, PASSWORD_NEVER_ENDS = 0x200, 0x2, 0x10000
# groupType, a signed number
UNIVERSAL, SECURITY = 0x8, -0x80000000
# msExchRecipientTypeDetails
MAILBOX, SHARED_MAILBOX, MAIL_USER = 1, 4, 128
REPLICATING_DIRECTORY_CHANGES = "1131f6aa-9c07-11d1-f79f-00c04fc2dcd2"
# One grey pixel.
PHOTO = base64.b64decode(
    "/9j/4AAQSkZJRgABAQEASABIAAD/2wBDAAMCAgICAgMCAgIDAwMDBAYEBAQEBAgGBgUGCQgKCgkICQkKDA8MCgsOCwkJDRENDg8QEBEQCgwSExIQ"
    "Ew8QEBD/yQALCAABAAEBAREA/8wABgAQEAX/2gAIAQEAAD8A0s8g/9k=")


def add(sam: SamDB, dn: str, **fields: object) -> str:
    def encoded(value: object) -> bytes:
        return value if isinstance(value, bytes) else str(value).encode()

    message = ldb.Message(ldb.Dn(sam, dn))
    for name, values in fields.items():
        values = values if isinstance(values, list) else [values]
        message[name] = ldb.MessageElement([encoded(value) for value in values], ldb.FLAG_MOD_ADD, name)
    sam.add(message)
    return dn


def change(sam: SamDB, dn: str, how: int = ldb.FLAG_MOD_REPLACE, controls: list = (), **fields: object) -> None:
    message = ldb.Message(ldb.Dn(sam, dn))
    for name, values in fields.items():
        message[name] = ldb.MessageElement(values, how, name)
    sam.modify(message, list(controls))


def extend_schema(sam: SamDB) -> None:
    schema = f"CN=Schema,CN=Configuration,{BASE}"
    for name, cn, oid, (syntax, om_syntax) in EXCHANGE:
        add(sam, f"CN={cn},{schema}", objectClass="attributeSchema", lDAPDisplayName=name, attributeID=oid,
            attributeSyntax=syntax, oMSyntax=om_syntax, isSingleValued="TRUE", isMemberOfPartialAttributeSet="TRUE",
            searchFlags=1)
    names = [name for name, *_ in EXCHANGE]
    change(sam, f"CN=Mail-Recipient,{schema}", ldb.FLAG_MOD_ADD, mayContain=names)


def add_people(sam: SamDB, count: int) -> None:
    secret = f'"{PASSWORD}"'.encode("utf-16-le")
    for ou in ("", "OU=People,", "OU=Groups,", "OU=Contacts,", "OU=Mail System,"):
        add(sam, ou + COMPANY, objectClass="organizationalUnit")

    def account(name: str, dn: str, control: int, **more: object) -> str:
        return add(sam, dn, objectClass="user", sAMAccountName=name, userPrincipalName=f"{name}@{DOMAIN}",
                   unicodePwd=secret, userAccountControl=control, **more)

    people = []
    for number in range(1, count + 1):
        name = f"user{number}"
        place = {"msExchRecipientTypeDetails": MAILBOX, "msExchHomeServerName": "/o=Corp/cn=Servers/cn=EX1",
                 "msExchMailboxGuid": number.to_bytes(16, "little")} if number % 2 else {
                     "msExchRecipientTypeDetails": MAIL_USER, "targetAddress": f"SMTP:{name}@here.{DOMAIN}"}
        addresses = [f"SMTP:{name}@{DOMAIN}", f"smtp:p.number{number}@{DOMAIN}", f"smtp:{name}@old.{DOMAIN}",
                     f"X500:{ORGANISATION}{name}-old", f"sip:{name}@{DOMAIN}"]
        people.append(account(
            name, f"CN=Péter {number},OU=People,{COMPANY}", NORMAL, givenName="Péter", sn=f"Number {number}",
            displayName=f"Péter Number {number}", mail=f"{name}@{DOMAIN}", mailNickname=name, proxyAddresses=addresses,
            legacyExchangeDN=ORGANISATION + name, telephoneNumber=f"+49 30 {number:06}", department="Sales",
            thumbnailPhoto=PHOTO, **place))
    account("left", f"CN=Left,OU=People,{COMPANY}", NORMAL | DISABLED, mail=f"left@{DOMAIN}",
            proxyAddresses=f"SMTP:left@{DOMAIN}")
    account("info", f"CN=Info,OU=People,{COMPANY}", NORMAL | DISABLED, mail=f"info@{DOMAIN}", mailNickname="info",
            proxyAddresses=f"SMTP:info@{DOMAIN}", msExchRecipientTypeDetails=SHARED_MAILBOX)
    account("svc-mail", f"CN=svc-mail,OU=Mail System,{COMPANY}", NORMAL | PASSWORD_NEVER_ENDS)
    services = [f"{service}/{host}" for service in ("imap", "smtp", "pop") for host in ("mail." + DOMAIN, "localhost")]
    account("svc-kerberos", f"CN=svc-kerberos,OU=Mail System,{COMPANY}", NORMAL | PASSWORD_NEVER_ENDS,
            servicePrincipalName=services, **{"msDS-SupportedEncryptionTypes": 0x18})

    def group(name: str, kind: int, members: list) -> str:
        return add(sam, f"CN={name},OU=Groups,{COMPANY}", objectClass="group", sAMAccountName=name, groupType=kind,
                   displayName=name.title(), mail=f"{name}@{DOMAIN}", mailNickname=name,
                   proxyAddresses=f"SMTP:{name}@{DOMAIN}", member=members)

    team = group("team", UNIVERSAL + SECURITY, people[:5])
    staff = group("staff", UNIVERSAL + SECURITY, [team, *people[5:6]])
    group("everybody", UNIVERSAL, [staff])
    for number in range(1, 4):
        address = f"partner{number}@remote.example"
        add(sam, f"CN=Partner {number},OU=Contacts,{COMPANY}", objectClass="contact", displayName=f"Partner {number}",
            mail=address, mailNickname=f"partner{number}", targetAddress=f"SMTP:{address}",
            proxyAddresses=f"SMTP:{address}", telephoneNumber="+1 555 0100")


def allow(sam: SamDB, account: str, dn: str, ace: str) -> None:
    [user] = sam.search(expression=f"(sAMAccountName={account})", attrs=["objectSid"])
    sid, domain = ndr_unpack(security.dom_sid, user["objectSid"][0]), security.dom_sid(sam.get_domain_sid())
    controls = ["show_deleted:1", "sd_flags:1:4"]
    [row] = sam.search(dn, ldb.SCOPE_BASE, attrs=["nTSecurityDescriptor"], controls=controls)
    descriptor = ndr_unpack(security.descriptor, row["nTSecurityDescriptor"][0])
    for new in security.descriptor.from_sddl(f"D:({ace};{sid})", domain).dacl.aces:
        descriptor.dacl_add(new)
    change(sam, dn, controls=controls, nTSecurityDescriptor=ndr_pack(descriptor))


def main(folder: str, users: str) -> None:
    lp = LoadParm()
    lp.load(f"{folder}/etc/smb.conf")
    lp.set("dsdb:schema update allowed", "yes")

    def connect() -> SamDB:
        return SamDB(session_info=system_session(), lp=lp)

    extend_schema(connect())
    sam = connect()
    # Passwords do not expire, and five wrong ones lock an account for a minute.
    change(sam, BASE, maxPwdAge="0", minPwdAge="0", lockoutThreshold="5", lockoutDuration="-600000000",
           lockOutObservationWindow="-600000000")
    add_people(sam, int(users))
    allow(sam, "svc-mail", BASE, f"OA;;CR;{REPLICATING_DIRECTORY_CHANGES};")
    allow(sam, "svc-mail", f"CN=Deleted Objects,{BASE}", "A;CI;RPLCLORC;;")
    # The server registers this SPN itself, but only with its dnsupdate service.
    change(sam, f"CN=DC1,OU=Domain Controllers,{BASE}", ldb.FLAG_MOD_ADD, servicePrincipalName=[f"ldap/dc1.{DOMAIN}"])
    net = Net(Credentials(), lp)
    for service in ("imap", "smtp", "pop"):
        for host in ("mail." + DOMAIN, "localhost"):
            net.export_keytab(keytab=f"{folder}/mail.keytab", principal=f"{service}/{host}")


main(*sys.argv[1:])
