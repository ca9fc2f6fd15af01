// Runs in Thunderbird, with the modules behind its account set-up and its address completion. See thunderbird.py.
const [certificate, address, password, ldapsPort, text] = arguments;
const load = (folder, name) => ChromeUtils.importESModule(`resource:///modules/${folder}${name}.sys.mjs`)[name];
const MailServices = load("", "MailServices");
const domain = address.split("@")[1];

async function until(what, holds) {
  for (let tries = 0; !holds(); tries++) {
    if (tries > 1000) throw new Error(`timed out until ${what}`);
    await new Promise(resolve => setTimeout(resolve, 100));
  }
}

async function createAccount() {
  const discovery = load("accountcreation/", "FindConfig").parallelAutoDiscovery(domain, address, new AbortController().signal);
  const config = (await discovery.next()).value;
  load("accountcreation/", "AccountConfig").replaceVariables(config, "Ann", address, password);
  config.rememberPassword = true;
  await load("accountcreation/", "CreateInBackend").createAccountInBackend(config);
  return config;
}

function complete(kind, identity) {
  const search = Cc[`@mozilla.org/autocomplete/search;1?name=${kind}`].getService(Ci.nsIAutoCompleteSearch);
  return new Promise(resolve => search.startSearch(text, JSON.stringify({ type: "addr_to", idKey: identity }), null, {
    onSearchResult(_search, result) {
      const isOngoing = [result.RESULT_SUCCESS_ONGOING, result.RESULT_NOMATCH_ONGOING].includes(result.searchResult);
      if (!isOngoing) resolve(Array.from({ length: result.matchCount }, (_, at) => result.getValueAt(at)));
    },
  }));
}

async function addLdapServer(host) {
  const uri = `ldaps://${host}:${ldapsPort}/ou=contacts??sub?(objectclass=*)`;
  const id = MailServices.ab.newAddressBook("LDAP", uri, Ci.nsIAbManager.LDAP_DIRECTORY_TYPE);
  MailServices.ab.getDirectoryFromId(id).QueryInterface(Ci.nsIAbLDAPDirectory).authDn = address;
  const login = Cc["@mozilla.org/login-manager/loginInfo;1"].createInstance(Ci.nsILoginInfo);
  login.init(`ldaps://${host}:${ldapsPort}`, null, uri, "", password, "", "");
  await Services.logins.addLoginAsync(login);
  Services.prefs.setBoolPref("ldap_2.autoComplete.useDirectory", true);
  Services.prefs.setStringPref("ldap_2.autoComplete.directoryServer", id);
}

function shown(card) {
  const values = ["bday", "anniversary", "note"].map(name => [name, card.vCardProperties.getFirstValue(name)]);
  return [card.displayName, { email: card.primaryEmail, ...Object.fromEntries(values) }];
}

async function edit(book, card) {
  const stored = () => book.childCards.find(other => other.UID == card.UID).getProperty("_etag", "");
  const before = stored();
  card.vCardProperties.addValue("note", "edited");
  book.modifyCard(card);
  await until("the edited card is on the server", () => stored() != before);
}

return (async () => {
  Services.io.offline = false;
  Cc["@mozilla.org/security/x509certdb;1"].getService(Ci.nsIX509CertDB).addCertFromBase64(certificate, "CT,,");
  const { incoming, outgoing } = await createAccount();
  const identity = MailServices.accounts.allIdentities[0].key;
  const found = await load("accountcreation/", "RemoteAddressBookUtils")
    .getAddressBooksForAccount(address, password, `https://${domain}`, true);
  const [own, company] = await Promise.all(found.map(book => book.create()));
  await until("both books are synchronised", () => company.childCards.length == 2 && own.getStringValue("carddav.token", ""));
  await until("the own book has its cards", () => own.childCards.length == 2);
  const cards = Object.fromEntries(own.childCards.map(shown));
  const photos = own.childCards.map(one => one.photoURL);
  for (const one of own.childCards) await edit(own, one);

  const card = Cc["@mozilla.org/addressbook/cardproperty;1"].createInstance(Ci.nsIAbCard);
  card.displayName = "Zoë";
  own.addCard(card);
  await until("the new card is on the server", () => own.childCards.filter(one => one.getProperty("_etag", "")).length == 3);

  const carddav = await complete("addrbook", identity);
  await addLdapServer(incoming.hostname);
  return {
    incoming: `${incoming.type} ${incoming.hostname}:${incoming.port}`,
    outgoing: `${outgoing.hostname}:${outgoing.port}`,
    books: found.map(book => book.name),
    cards,
    photos,
    carddav,
    ldap: await complete("ldap", identity),
    phone: company.childCards.map(one => one.vCardProperties.getFirstValue("tel")).find(Boolean),
  };
})();
