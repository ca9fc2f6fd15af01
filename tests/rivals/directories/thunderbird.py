"""Lets Thunderbird set up an account from its address, edit cards and complete a name. Prints the results as JSON.

usage: thunderbird.py FOLDER CA ADDRESS PASSWORD LDAPS_PORT TEXT HOST...

Run it through `with`, in a network namespace: it makes the hosts resolve to 127.0.0.1. It uses Marionette, the remote
control of Mozilla's programs, to run thunderbird.js.
"""
import json
import os
import socket
import subprocess
import sys
import time

PATIENCE_SECONDS = 240
PREFERENCES = {"network.manage-offline-status": False, "offline.autoDetect": False, "network.proxy.type": 0,
               "mail.provider.suppress_dialog_on_startup": True, "mail.shell.checkDefaultClient": False,
               "mailnews.start_page.enabled": False, "mailnews.auto_config_url": "", "mailnews.mx_service_url": ""}


def start(folder, hosts):
    for name, text in (("hosts", f"127.0.0.1 localhost {' '.join(hosts)}\n"), ("resolv.conf", "nameserver 127.0.0.1\n")):
        with open(f"{folder}/{name}", "w") as file:
            file.write(text)
        subprocess.run(["mount", "--bind", f"{folder}/{name}", f"/etc/{name}"], check=True)
    os.mkdir(f"{folder}/profile")
    with open(f"{folder}/profile/user.js", "w") as file:
        file.writelines(f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in PREFERENCES.items())
    command = ["/usr/lib/thunderbird/thunderbird", "--headless", "--marionette", "--no-remote", "--profile", f"{folder}/profile"]
    environment = {"HOME": folder, "PATH": "/usr/bin", "MOZ_REMOTE_ALLOW_SYSTEM_ACCESS": "1"}
    return subprocess.Popen(command, env=environment, stdout=sys.stderr)


def connect(program):
    end = time.monotonic() + PATIENCE_SECONDS
    while program.poll() is None and time.monotonic() < end:
        try:
            return socket.create_connection(("127.0.0.1", 2828), PATIENCE_SECONDS + 10).makefile("rwb")
        except ConnectionRefusedError:
            time.sleep(0.2)
    sys.exit("Thunderbird has not started")


def receive(stream):
    length = b"".join(iter(lambda: stream.read(1) or b":", b":"))
    return json.loads(stream.read(int(length)))


def call(stream, command, **parameters):
    message = json.dumps([0, 1, command, parameters]).encode()
    stream.write(b"%d:%s" % (len(message), message))
    stream.flush()
    _, _, error, result = receive(stream)
    if error:
        sys.exit(f"{command}: {error}")
    return result


def main(folder, authority, address, password, port, text, *hosts):
    program = start(folder, hosts)
    try:
        stream = connect(program)
        receive(stream)
        call(stream, "WebDriver:NewSession", timeouts={"script": 1000 * PATIENCE_SECONDS})
        call(stream, "Marionette:SetContext", value="chrome")
        with open(authority) as pem, open(__file__.replace(".py", ".js")) as script:
            certificate = "".join(line.strip() for line in pem if "-----" not in line)
            arguments = [certificate, address, password, port, text]
            print(json.dumps(call(stream, "WebDriver:ExecuteScript", script=script.read(), args=arguments)["value"]))
    finally:
        program.kill()


main(*sys.argv[1:])
