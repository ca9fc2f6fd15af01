"""Independent tools for the tests of mail authentication. The first argument is the folder of `unpack authentication`.

sign KEY DOMAIN SELECTOR ALGORITHM FORM [l]   signs the message on standard input with dkimpy
seal KEY DOMAIN                         adds an ARC set with the selector `rsa`
verify RECORDS, verify-arc RECORDS      prints the result for DKIM or ARC; RECORDS are lines of a zone file
"""

import re
import sys

root, command, *words = sys.argv[1:]
sys.path.insert(0, f"{root}/usr/lib/python3/dist-packages")
sys.path.append(f"{root}/../filters/usr/lib/python3/dist-packages")
if command == "seal":
    import dkim

    message, domain = sys.stdin.buffer.read(), words[1].encode()
    with open(words[0], "rb") as file:
        sys.stdout.buffer.write(b"".join(dkim.arc_sign(message, b"rsa", domain, file.read(), domain)) + message)
elif command.startswith("verify"):
    import dkim

    def look_up(name, timeout=None):
        names = (name.decode(), name.decode().removesuffix(".example."))
        lines = (line for line in words[0].splitlines() if line.split(" ")[0] in names)
        return "".join(re.findall('"([^"]*)"', next(lines, ""))).encode()

    message = sys.stdin.buffer.read()
    if command == "verify":
        print("pass" if dkim.verify(message, dnsfunc=look_up) else "fail", end="")
    else:
        print(dkim.arc_verify(message, dnsfunc=look_up)[0].decode(), end="")
else:
    import dkim

    key, domain, selector, algorithm, form, *length = (word.encode() for word in words)
    message = sys.stdin.buffer.read()
    with open(key, "rb") as file:
        field = dkim.sign(message, selector, domain, file.read(), canonicalize=tuple(form.split(b"/")),
                          signature_algorithm=algorithm, length=bool(length))
    sys.stdout.buffer.write(field + message)
