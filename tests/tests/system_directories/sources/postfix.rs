//! Postfix in the role of Exchange: it looks up the same domain, expands its groups, keeps the mail of users with a mailbox
//! GUID, and sends all other mail of the domain to us.

use std::{fs, net::Ipv4Addr, os::unix::fs::chown, path::PathBuf};

use anyhow::Context;
use securanet_tests::{
    dialogue::Dialogue,
    sources::{Directory, WINDOWS_PASSWORD},
    test_network::{Authority, Remote, unpack},
};

pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 25);
/// A mailbox that the directory does not have.
pub(crate) const UNLISTED: &str = "printer@corp.example";

pub(crate) struct Exchange {
    pub(crate) server: Remote,
    mail: PathBuf,
}

/// Lines for our node files.
pub(crate) fn route(authority: &Authority) -> String {
    format!(
        "[delivery.client]\nroots = {:?}\n[[delivery.routing.routes]]\nname = 'exchange'\nrecipient_domains = ['corp.example']\n\
         hosts = ['[{ADDRESS}]:25']\ntls = 'verified'\ncertificate_names = ['ex1.corp.example']\n",
        authority.root()
    )
}

impl Exchange {
    /// `recipient_lookup`: whether it rejects addresses that neither it nor the directory has.
    pub(crate) fn start(
        controller: &Directory,
        authority: &Authority,
        our_port: u16,
        recipient_lookup: bool,
    ) -> anyhow::Result<Self> {
        let temporary = tempfile::Builder::new().prefix("securanet-exchange-").tempdir()?;
        let (folder, (certificate, key)) =
            (temporary.path().display().to_string(), authority.issue(&["ex1.corp.example"]));
        let write = |name: &str, text: &str| fs::write(format!("{folder}/{name}"), text);
        ["mail", "config"].into_iter().try_for_each(|name| fs::create_dir(format!("{folder}/{name}")))?;
        chown(format!("{folder}/mail"), Some(9), Some(13))?;
        fs::copy(unpack("postfix-ldap").join("usr/lib/postfix/postfix-ldap.so"), format!("{folder}/ldap.so"))?;
        write("config/dynamicmaps.cf", &format!("ldap {folder}/ldap.so dict_ldap_open\n"))?;
        write("ca.pem", &fs::read_to_string(controller.authority())?)?;
        write("strip", "/^smtp:(.*)$/ $1\n")?;
        let by_address = "(proxyAddresses=smtp:%s)";
        for (name, filter, result) in [
            ("known", by_address.to_owned(), "cn\nresult_format = OK"),
            ("target", by_address.to_owned(), "targetAddress"),
            (
                "group",
                format!("(&(objectClass=group){by_address})"),
                "\nleaf_result_attribute = mail\nspecial_result_attribute = member",
            ),
            ("mailbox", format!("(&(msExchMailboxGuid=*){by_address})"), "sAMAccountName\nresult_format = %s/"),
            ("transport", format!("(&(msExchMailboxGuid=*){by_address})"), "cn\nresult_format = virtual:"),
        ] {
            let server = format!(
                "server_host = ldaps://{}\nversion = 3\ntls_ca_cert_file = {folder}/ca.pem\ntimeout = 60",
                controller.address
            );
            let search =
                format!("search_base = OU=Company,DC=corp,DC=example\ndomain = corp.example\nquery_filter = {filter}");
            write(
                name,
                &format!(
                    "{server}\nbind_dn = svc-mail@corp.example\nbind_pw = {WINDOWS_PASSWORD}\n{search}\nresult_attribute = {result}\n"
                ),
            )?;
        }
        let known =
            if recipient_lookup { format!("ldap:{folder}/known, inline:{{{UNLISTED}=OK}}") } else { String::new() };
        let lines = format!(
            "relay_domains = corp.example, here.corp.example\nrelay_transport = relay:[127.0.0.1]:{our_port}\n\
             relay_recipient_maps = {known}\nsmtp_bind_address = {ADDRESS}\ndefault_transport = discard\nmessage_drop_headers =\n\
             virtual_alias_domains =\nvirtual_alias_maps = ldap:{folder}/group, pipemap:{{ldap:{folder}/target, regexp:{folder}/strip}}\n\
             transport_maps = inline:{{{UNLISTED}=virtual:}}, ldap:{folder}/transport\nvirtual_mailbox_domains =\n\
             virtual_mailbox_maps = inline:{{{UNLISTED}=printer/}}, ldap:{folder}/mailbox\nvirtual_mailbox_base = {folder}/mail\n\
             virtual_uid_maps = static:9\nvirtual_gid_maps = static:13\nvirtual_minimum_uid = 1\ndefault_process_limit = 4\n\
             in_flow_delay = 0\nmaillog_file_prefixes = {folder}\nmaillog_file = {folder}/log/mail\nsmtp_host_lookup = native\n\
             smtpd_peername_lookup = no\nsmtpd_tls_security_level = may\nsmtpd_tls_chain_files = {}, {}\n",
            key.display(),
            certificate.display()
        );
        Ok(Self { mail: temporary.path().join("mail"), server: Remote::postfix_in(temporary, ADDRESS, &lines) })
    }

    /// A session of one of its users.
    pub(crate) fn connect(&self) -> anyhow::Result<Dialogue> {
        Dialogue::smtp((ADDRESS, 25).into(), "EHLO").with_context(|| self.server.log())
    }

    /// The messages of a user.
    pub(crate) fn mailbox(&self, user: &str) -> Vec<String> {
        let files = fs::read_dir(self.mail.join(user).join("new")).into_iter().flatten().flatten();
        files.map(|file| fs::read_to_string(file.path()).unwrap()).collect()
    }
}
