"""Reads a card from standard input with vobject, and edits it. Prints what it has read and the new card as JSON.

usage: cards.py [NAME=VALUE]...

Each argument sets the first property of that name. A property with an Apple label is shown under its label.
"""

import json
import sys

import vobject


def shown(line):
    value = line.value
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, list):
        return "|".join(value)
    if line.name == "N":
        return f"{value.family}|{value.given}"
    if line.name == "ADR":
        return f"{value.street}|{value.city}"
    return value


def main(changes):
    card = vobject.readOne(sys.stdin.read(), validate=True)
    labels = {line.group: line.value for line in card.contents.get("x-ablabel", [])}
    read = {}
    for line in card.getChildren():
        if line.singletonparams:
            sys.exit(f"{line.name} has parameters without names: {line.singletonparams}")
        if line.name != "X-ABLABEL":
            name = ";".join([labels.get(line.group, line.name), *line.params.get("TYPE", [])])
            read.setdefault(name, []).append(shown(line))
    for change in changes:
        name, value = change.split("=", 1)
        card.contents[name.lower()][0].value = value
    print(json.dumps({"read": read, "card": card.serialize()}))


main(sys.argv[1:])
