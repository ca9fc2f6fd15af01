//! Messages with attachments in each wrapping, and the types that are found in them.

use super::Attachments;

const PROGRAM: &[u8] = b"MZ\x90\0\x03\0\0\0";
const PDF: &[u8] = b"%PDF-1.7\n";
const ZIP: &[u8] = b"PK\x03\x04\x14\0";

/// The types and the reason why they are incomplete; the same in pieces of any size.
fn scan_bytes(message: &[u8]) -> String {
    let [whole, pieces] = [message.len().max(1), 5].map(|size| {
        let mut attachments = Attachments::new();
        message.chunks(size).for_each(|piece| attachments.push(piece));
        attachments.message.finish(&mut attachments.found);
        assert_eq!(attachments.found.open_files, 0);
        attachments.finish()
    });
    assert_eq!(whole, pieces);
    whole.0.iter().map(String::as_str).chain(whole.1).collect::<Vec<_>>().join(" ")
}

fn scan(message: &str) -> String {
    scan_bytes(message.replace('\n', "\r\n").as_bytes())
}

fn mixed(boundary: &str, part: &str) -> String {
    format!(
        "Subject: s\nContent-Type: Multipart/Mixed; boundary={boundary}\n\n--{boundary}\n\ntext\n--{boundary} \n{part}\n--{boundary}--\n"
    )
}

#[track_caller]
fn check(part: &str, expected: &str) {
    assert_eq!(scan(&mixed("b", part)), expected, "{part:.2000}");
}

#[track_caller]
fn check_has(part: &str, kind: &str) {
    let types = scan(&mixed("b", part));
    assert!(types.split(' ').any(|found| found == kind), "only {types:?} in {part:?}");
}

/// Each group of three bytes as four digits of six bits; the last group is not filled.
fn digits(bytes: &[u8]) -> impl Iterator<Item = u8> {
    let byte = |at: usize| u16::from(bytes.get(at).copied().unwrap_or(0));
    (0..(bytes.len() * 4).div_ceil(3))
        .map(move |at| ((byte(at * 3 / 4) << 8 | byte(at * 3 / 4 + 1)) >> (10 - at * 6 % 8) & 63) as u8)
}

fn base64(bytes: &[u8]) -> String {
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let line = |line| digits(line).map(|digit| char::from(alphabet[usize::from(digit)])).collect::<String>() + "\n";
    bytes.chunks(57).map(line).collect()
}

fn uuencoded(name: &str, bytes: &[u8]) -> String {
    let line = |line: &[u8]| {
        let digits = [line.len() as u8].into_iter().chain(digits(line));
        digits.map(|digit| char::from(if digit == 0 { b'`' } else { digit + b' ' })).collect::<String>() + "\n"
    };
    format!("begin 644 {name}\n{}`\nend\n", bytes.chunks(45).map(line).collect::<String>())
}

fn part(kind: &str, content: impl AsRef<[u8]>) -> String {
    format!("Content-Type: {kind}\nContent-Transfer-Encoding: BASE64\n\n{}", base64(content.as_ref()))
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn words(numbers: &[u32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn property(tag: u32, value: &[u8]) -> Vec<u8> {
    let padding = vec![0; value.len().next_multiple_of(4) - value.len()];
    [&words(&[tag, 1, value.len() as u32])[..], value, &padding].concat()
}

/// TNEF with one attachment, which has other properties before the given ones.
fn tnef(title: &str, data: &[u8], properties: &[Vec<u8>]) -> Vec<u8> {
    let attribute = |id: u32, data: &[u8]| [&[2][..], &words(&[id, data.len() as u32]), data, &[0, 0]].concat();
    let by_number = [words(&[0x8001_0040]), vec![7; 16], words(&[0, 5, 1, 2])].concat();
    let by_name = [words(&[0x8002_1003]), vec![7; 16], words(&[1, 6, 0, 0, 2, 8, 9])].concat();
    let list =
        [words(&[properties.len() as u32 + 3, 0x3705_0003, 1]), by_number, by_name, properties.concat()].concat();
    let attributes = [
        attribute(0x6_9002, &[0; 14]),
        attribute(0x1_8010, format!("{title}\0").as_bytes()),
        attribute(0x6_800f, data),
        attribute(0x6_9005, &list),
    ];
    [b"\x78\x9f\x3e\x22\x01\0".to_vec(), attributes.concat(), b"\r\n".to_vec()].concat()
}

/// An Outlook message with one attachment. Its sectors: table, directory, mini table, mini stream.
fn outlook(name: &str, data: &[u8]) -> Vec<u8> {
    const END: u32 = 0xffff_fffe;
    const NONE: u32 = u32::MAX;
    let filled = |mut bytes: Vec<u8>, size: usize| {
        bytes.resize(size, 0);
        bytes
    };
    let entry = |name: &str, right: u32, child: u32, start: u32, size: usize| {
        [filled(utf16(name), 68), filled(words(&[NONE, right, child]), 48), words(&[start, size as u32, 0])].concat()
    };
    let header = [
        filled(super::outlook::Compound::SIGNATURE.to_vec(), 30),
        filled(vec![9, 0, 6], 14),
        words(&[1, 1, 0, 4096, 2, 1, END, 0, 0]),
    ];
    let directory = [
        entry("Root Entry", NONE, 1, 3, 128),
        entry("__attach_version1.0_#00000000", NONE, 2, 0, 0),
        entry("__substg1.0_3707001F", 3, NONE, 0, 2 * name.len()),
        entry("__substg1.0_37010102", NONE, NONE, 1, data.len()),
    ];
    let mini_stream = [filled(utf16(name), 64), data.to_vec()].concat();
    let sectors = [header.concat(), words(&[END; 4]), directory.concat(), words(&[END; 2]), mini_stream];
    sectors.map(|sector| filled(sector, 512)).concat()
}

#[test]
fn types_are_found_by_name_and_content() {
    check("Content-Type: text/plain\n\nMZ is a text", "");
    check(&part("image/png; name=a.png", PROGRAM), "exe png");
    check("Content-Transfer-Encoding: quoted-printable\n\nM=\n=5A=90=00", "exe");
    check(&part("a/b; name=a.txt", ZIP), "txt zip");
    check("Content-Type: application/hta\n\n<script>", "hta");
    check("Content-Type: a/b\nContent-Description: a.js\n\nx", "js");
    check("Content-Type: a/b\nContent-Location: a.js\n\nx", "js");
    check("Content-Type: a/b\nContent-Location: https://example.com\n\nx", "");
    check("Content-Type: a/b; name=a.txt\nContent-Description: about node.js\n\nx", "txt");
    check("\nContent-Type: a/b; name=only-text.exe\n\n", "");
}

#[test]
fn every_reading_of_a_name_counts() {
    for parameters in [
        "filename=\"a.pdf.JS. \"",
        "filename=a.txt; filename=a.js",
        "filename=a.js; filename=a.txt",
        "filename=a.txt; filename*=utf-8''a.js",
        "filename=a.txt filename=a.js",
        "filename=a.js b.txt",
        "size=1 filename=a.js",
        "size=1\n filename=\"a b.js\"",
        "filename=\"a.j\n s\"",
        "filename=\"=?utf-8?B?YS?= =?UTF-8?b?5qcw==?=\"",
        "filename=\"=?utf-8?Q?a.j=7?==?utf-8?Q?3?=\"",
        "filename=a.js(comment)",
        "filename=a.j(comment)s",
        "filename='a.js'",
        "filename=\"a.js",
        "filename=\"a.j\"s",
        "filename=\"a.txt\".js",
        "filename=\"a.j\\s\"",
        "filename=\"a.js\\\"; x=\".txt\"",
        "FileName\n =\n a.js",
        "filename=\"=?utf-8?B?w6QuanM=?=\"",
        "filename==?utf-8?Q?a.j?=\n =?iso-8859-1?Q?s?=",
        "=?utf-8?Q?filename=3D=22a.js=22?=",
        "filename*0*=utf-8''a%2E; filename*1=js",
        "filename*1=s; filename*0=a.j",
        "filename*1=a.j; filename*0=s",
        "filename*0=a.js; filename*2=.txt",
        "filename*0=a.; filename*1=txt; filename*1=js",
        "filename*0=a.; filename*1=js; filename*1=txt",
        "filename=a.j; filename*1=s",
        "\nfilename=\"a.js\"",
        "filename*0=\"=?utf-8?Q?a=2\"; filename*1=\"Ejs?=\"",
        "filename*=utf-16be''%00a%00.%00j%00s",
        "filename*=unknown''a.%6As",
        "filename=a%2Ejs",
        "filename*=utf-8''a.js%00.txt",
        "filename=\"a.js\0.txt\"",
        "filename=\"a.js?.txt\"",
        "filename*=utf-8''a.js%0A.txt",
        "filename=\"a.j\u{200b}s\u{a0}\"",
        "filename=\"a\u{ff0e}js\"",
        "filename=\"../x.txt/a.js/\"",
        "filename=\"a.js::$DATA\"",
        "filename=\"C:a.js:b.txt\"",
        "filename=\"a.txt:b.js\"",
        "filename=\"a.js.{00021401-0000-0000-C000-000000000046}\"",
        "filename=a.txt\nContent-Disposition: inline; filename=a.js",
        "filename=a.txt\nno field\nContent-Type : a/b; name=a.js",
    ] {
        check_has(&format!("Content-Disposition: attachment; {parameters}\n\nx"), "js");
    }
    check("Content-Type: a/b; name=a.js", "js");
}

#[test]
fn harmless_names_have_only_their_own_type() {
    for name in ["node.js guide.pdf", "node.js; a guide.pdf", "Re: node.js: a guide.pdf", "a.js.pdf", "example.com.pdf"]
    {
        check(&part(&format!("application/pdf; name=\"{name}\""), PDF), "pdf");
    }
    check(&part("a/b; name*0=\"node.js\"; name*1=\" guide.pdf\"", PDF), "pdf");
    check(&part("a/b; name==?utf-8?Q?node.js_guide.pdf?=", PDF), "pdf");
}

#[test]
fn end_of_a_domain_is_no_extension_unless_the_content_may_be_a_program() {
    let message = "From: a@example.com\n\ntext";
    check(&part("application/pdf; name=\"report for example.com\"", PDF), "pdf");
    check(&part("image/png; name=example.com", b"\x89PNG\r\n\x1a\n"), "");
    check(&part("a/b; name=\"ann@example.com\"", "a key"), "");
    check(&part("text/html; name=example.com", "<p>a page</p>"), "");
    check(&part("message/rfc822; name=\"Your order at shop.com\"", message), "");
    check(&part("message/rfc822; name=\"Your order at shop.pl\"", message), "");
    check(&part("message/rfc822; name=a.js", message), "js");
    check(&part("a/b; name=\"report for example.com\"", PROGRAM), "com exe");
    check(&part("text/plain; name=\"report for example.com\"", b"\xb4\x09\xba\x09\x01\xcd\x21"), "com");
    check(&part("a/b; name=setup.com", "X5O!P%@AP[4"), "com");
    check(&part("a/b; name=\"run at example.sh\"", "echo text"), "sh");
}

#[test]
fn document_that_is_a_zip_file_is_no_archive() {
    for extension in ["docx", "xlsb", "ppsx", "dotx", "ott", "pages", "pkpass"] {
        check(&part(&format!("a/b; name=a.{extension}"), ZIP), extension);
    }
    check(&part("application/vnd.oasis.opendocument.text", ZIP), "");
    let document = [ZIP, &[0; 24], b"[Content_Types].xml"].concat();
    check(&part("a/b; name=report", &document), "");
    check(&part("a/b; name=a.zip", &document), "zip");
}

#[test]
fn attached_message_is_opened_in_any_encoding_and_disguise() {
    for (inner, expected) in
        [(part("a/b; name=a.js", "x"), "js"), (part("a/b", PROGRAM), "exe"), (part("a/b", "x"), "")]
    {
        let message = mixed("inner", &inner);
        for kind in ["message/rfc822", "message/global", "application/octet-stream", "text/plain; name=source"] {
            check(&part(kind, &message), expected);
            check(&format!("Content-Type: {kind}\n\n{message}"), expected);
            let quoted = message.replace('=', "=3D").replace("Content", "=43on=\ntent");
            check(&format!("Content-Type: {kind}\nContent-Transfer-Encoding: quoted-printable\n\n{quoted}"), expected);
        }
        check(&part("a/b", format!("\u{feff}From a Mon Jan 1\n{message}")), expected);
        check(&part("message/rfc822", mixed("c", &part("message/rfc822", &message))), expected);
        check(&format!("Content-Type: multipart/digest; boundary=d\n\n--d\n\n{message}"), expected);
        let encoded = format!("Content-Transfer-Encoding: base64\n\n{}", base64(message.as_bytes()));
        check(&format!("Content-Type: multipart/digest; boundary=d\n\n--d\n{encoded}"), expected);
        check(&part("multipart/mixed; boundary=inner", &message), expected);
        check(&format!("\n{}", uuencoded("message", message.as_bytes())), expected);
        check(&part("text/plain", &message), "");
    }
}

#[test]
fn rfc_8551_content_of_a_signed_part_is_opened() {
    let head = b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x80\x30\x81\x99\x02\x01\x01\x24\x80";
    let signed = [&head[..], b"\x04\x0aContent-Ty\x04\x81\x15pe: a/b; name=a.js\n\nx\0\0\x31\0"].concat();
    check(&part("application/pkcs7-mime; name=smime.p7m", signed), "js p7m");
}

#[test]
fn every_reading_of_the_structure_counts() {
    let hidden = part("a/b", PROGRAM);
    let data = base64(PROGRAM);
    for part in [
        format!("Content-Type: multipart/mixed; boundary=x; boundary=y\n\n--x\n\n--y\n{hidden}--y--\n--x--"),
        format!("Content-Type: multipart/mixed; boundary=y; boundary=x\n\n--x\n\n--y\n{hidden}--y--\n--x--"),
        format!("Content-Type: text/plain\nContent-Type: multipart/mixed; boundary=y\n\n--y\n{hidden}"),
        format!("Content-Type: multipart/mixed; boundary*=''%79\n\n--y\n{hidden}"),
        format!("Content-Type: multipart/mixed; boundary=\"=?utf-8?Q?y?=\"\n\n--y\n{hidden}"),
        format!("Content-Type: multipart/mixed; boundary=y\n--y\n{hidden}"),
        format!("Content-Type: multipart/mixed; boundary=y\n\n--y\n\n--y--\n--y\n{hidden}"),
        format!("Content-Type: multipart/mixed; boundary=y\n{hidden}"),
        format!("Content-Type: message/rfc822\n{hidden}"),
        format!("\ntext\n--b text\n{hidden}"),
        format!("\ntext\n--btext\n{hidden}"),
        format!("Content-Transfer-Encoding: base64\n--b text\n\n{data}"),
        format!("Content-Transfer-Encoding: 7bit\n{hidden}"),
        format!("Content-Transfer-Encoding: base64\nContent-Transfer-Encoding: 7bit\n\n{data}"),
        format!("Content-Transfer-Encoding: \"base64\";\n\n{data}"),
        format!("Content-Transfer-Encoding: base64\n{data}"),
        format!("Content-Transfer-Encoding: base64\n\n{}{data}", " ".repeat(70_000)),
    ] {
        check(&part, "exe");
    }
    check("Content-Type: text/plain\nContent-Type: text/html\nno field\n\ntext", "");
}

#[test]
fn uuencoded_files_are_found() {
    check(&format!("\nSee this.\n\n{}{}", uuencoded("a b.js", b"x"), uuencoded("a.txt", PROGRAM)), "exe js txt");
    check(&format!("Content-Type: a/b\nContent-Transfer-Encoding: x-uuencode\n\n{}", uuencoded("a", PROGRAM)), "exe");
    check(&part("text/plain", uuencoded("a.docx", ZIP)), "docx");
    check(&format!("\nbegin-base64 644 a\n{}====", base64(PROGRAM)), "exe");
    check(&format!("\nbegin 2027 with example.com\n{}\ntext\n{0}", "-".repeat(20)), "");
    check("\n=ybegin line=128 size=1 name=a.js\nx\n=yend", "js");
    check("\nThe first line is\nbegin 644 a.exe\nand data follows.\n-- \nANN", "");
    assert_eq!(scan(&format!("Subject: no MIME\n\n{}", uuencoded("a.js", b"x"))), "js");
}

#[test]
fn attachments_in_tnef_are_found() {
    let long = |name: &str| property(0x3707_001f, &utf16(&format!("{name}\0")));
    let check_tnef = |bytes: &[u8], expected| check(&part("application/ms-tnef", bytes), expected);
    check_tnef(&tnef("a.js", b"x", &[]), "js");
    check_tnef(&tnef("A~1.TXT", PROGRAM, &[long("a long name.vbs")]), "exe txt vbs");
    check_tnef(&tnef("REPORT~1.DOC", ZIP, &[long("report.docx")]), "docx");
    check_tnef(&tnef("", b"", &[property(0x3701_0102, PROGRAM), property(0x3001_001e, b"a.scr\0")]), "exe scr");
    let embedded = [vec![7; 16], tnef("a.js", b"x", &[])].concat();
    check_tnef(&tnef("Order at shop.com", b"", &[property(0x3701_000d, &embedded)]), "js");
    check_tnef(&tnef("a", b"x", &[words(&[0x3000_0099]), long("a.js")]), "a TNEF part is damaged");
    check_tnef(&tnef("a", &[0; 100], &[])[..80], "a TNEF part is damaged");
    check(&format!("\n{}", uuencoded("WINMAIL.DAT", &tnef("a.js", b"x", &[]))), "dat js");
}

#[test]
fn attachments_in_an_outlook_message_are_found() {
    check(&part("a/b; name=a.msg", outlook("a.js", b"x")), "js msg");
    check(&part("a/b", outlook("a.txt", PROGRAM)), "exe txt");
    check(&part("a/b; name=\"Order at example.com\"", outlook("a.txt", b"x")), "txt");
    check(&part("a/b", &outlook("a.txt", b"x")[..1536]), "an Outlook message is damaged");
    check(&part("a/b; name=a.doc", &outlook("a.js", b"x")[..1024]), "doc");
}

#[test]
fn message_beyond_the_limits_is_not_checked() {
    let levels: String =
        (0..1000).map(|at| format!("Content-Type: multipart/mixed; boundary=b{at}\n\n--b{at}\n")).collect();
    assert_eq!(scan(&levels), "parts are nested too deeply");
    assert_eq!(scan(&"Content-Type: message/rfc822\n\n".repeat(1000)), "parts are nested too deeply");
    assert_eq!(scan(&format!("Content-Type: a/b; x={}; name=a.exe\n\n", "y".repeat(70_000))), "a header is too large");
    check("Content-Type: message/partial; id=1; number=2\n\nx", "a message is split into several");
    check(&part("message/rfc822", "A: b\rContent-Type: a/b; name=a.js\r\rx"), "a header has a bare CR");
    check(&[part("message/rfc822", mixed("c", "\ntext")).as_str(); 200].join("--b\n"), "");
}

#[test]
fn changed_files_are_read_alike_in_any_pieces() {
    let embedded = [vec![7; 16], tnef("a.js", b"x", &[])].concat();
    let text = format!("\n{}--c\nContent-Type: a/b; name*0*=utf-8''a; name*1=\"b.c\"\n\n", uuencoded("a", PROGRAM));
    let seeds = [
        tnef("a", PROGRAM, &[property(0x3701_000d, &embedded)]),
        outlook("a.js", PROGRAM),
        mixed("c", &text).into_bytes(),
        b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\x24\x80\x04\x81\x04A: b\0\0".to_vec(),
    ];
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut next = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % below
    };
    for round in 0..3000 {
        let mut file = seeds[round % seeds.len()].clone();
        for _ in 0..=next(8) {
            let at = next(file.len());
            file[at] = [0, 1, 2, 0xff, b'\n', b'"', next(256) as u8][next(7)];
        }
        scan_bytes(&[b"Content-Type: a/b\r\n\r\n", &file[..]].concat());
    }
}
