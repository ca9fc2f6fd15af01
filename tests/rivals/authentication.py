"""Independent tools for the tests of mail authentication. The first argument is the folder of `unpack authentication`.

suite                                   prints the RFC 7208 test suite as JSON
sign KEY DOMAIN SELECTOR ALGORITHM FORM [l]   signs the message on standard input with dkimpy
"""

import gzip
import json
import sys

root, command, *words = sys.argv[1:]
sys.path.insert(0, f"{root}/usr/lib/python3/dist-packages")
if command == "suite":
    import yaml

    with gzip.open(f"{root}/usr/share/doc/python3-spf/rfc7208-tests.yml.gz") as file:
        json.dump(list(yaml.safe_load_all(file)), sys.stdout)
else:
    import dkim

    key, domain, selector, algorithm, form, *length = (word.encode() for word in words)
    message = sys.stdin.buffer.read()
    with open(key, "rb") as file:
        field = dkim.sign(message, selector, domain, file.read(), canonicalize=tuple(form.split(b"/")),
                          signature_algorithm=algorithm, length=bool(length))
    sys.stdout.buffer.write(field + message)
