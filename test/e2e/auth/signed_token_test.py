"""Tokens of --auth-token=jwt: those of our server and of the official one are good at each other."""
import json
import os
import re
import shutil
import signal
import time

from harness import RECENT, Server, contains, ctl, equal, official, run, scratch, test
from certificates import openssl
from cluster import wait_for_log
from pbtiny import Client

KEYS = {
    "RS256": ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"],
    "PS384": ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"],
    "ES256": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"],
    "EdDSA": ["-algorithm", "ED25519"],
}


def setting(method: str, more: str = "") -> str:
    """--auth-token with a new key for the method."""
    folder = scratch("keys")
    if method.startswith("HS"):
        with open(os.path.join(folder, "key"), "w", encoding="utf-8") as file:
            file.write("a shared secret\n")
        return f"--auth-token=jwt,sign-method={method},priv-key={folder}/key{more}"
    openssl(folder, "genpkey", *KEYS[method], "-out", "key")
    openssl(folder, "pkey", "-in", "key", "-pubout", "-out", "pub")
    return f"--auth-token=jwt,sign-method={method},pub-key={folder}/pub,priv-key={folder}/key{more}"


def enable(server: Server) -> None:
    for words in ("put k v", "user add root:rootpw", "user add ann:annpw", "role add r",
                  "role grant-permission r read k", "user grant-role ann r", "user grant-role root root", "auth enable"):
        ctl(server, *words.split(" "))


def login(server: Server) -> str:
    status, _, body = server.get("/v3/auth/authenticate", "POST", data=b'{"name":"ann","password":"annpw"}')
    equal(status, 200)
    return json.loads(body)["token"]


def read(server: Server, token: str) -> str:
    """OK, or the error's text."""
    range_k = b"\x0a\x01k"
    status, text = Client(server).call("/etcdserverpb.KV/Range", range_k, metadata=[("token", token)])[:2]
    return "OK" if status == "OK" else text


@test
def a_token_is_good_at_ours_and_at_the_official_one():
    go = official(RECENT) + "/etcd"
    for method in (*KEYS, "HS256"):
        flag = setting(method)
        ours, theirs = Server(flags=[flag]).start(), Server(binary=go, flags=[flag]).start()
        for server in (ours, theirs):
            enable(server)
        for token in (login(ours), login(theirs)):
            equal((method, read(ours, token), read(theirs, token)), (method, "OK", "OK"))
            cut = token[:-6] + ("AAAAAA" if token[-6:] != "AAAAAA" else "BBBBBB")
            equal((read(ours, cut), read(theirs, cut)), ("etcdserver: invalid auth token",) * 2)
        old = login(ours)
        for server in (ours, theirs):
            ctl(server, "--user=root:rootpw", "user", "add", "bob:bobpw")
        equal((read(ours, old), read(theirs, old)), ("etcdserver: revision of auth store is old",) * 2)
        ours.stop()
        theirs.stop()


@test
def a_token_outlives_a_restart_and_ends_in_time():
    server = Server(flags=[setting("ES256", ",ttl=4s")]).start()
    enable(server)
    given = time.monotonic()
    token = login(server)
    equal(read(server, token), "OK")
    server.stop()
    server.start()
    outcome = read(server, token)
    if time.monotonic() - given < 3:
        equal(outcome, "OK")
    while read(server, token) == "OK":
        if time.monotonic() - given > 60:
            raise AssertionError("the token does not end")
        time.sleep(0.2)
    equal(ctl(server, "--user=ann:annpw", "get", "k")[1], "k\nv\n")
    server.stop()


@test
def a_member_with_the_public_key_alone_checks_tokens_and_gives_none():
    flag = setting("RS256")
    server = Server(flags=[flag]).start()
    enable(server)
    token = login(server)
    server.stop()
    server.flags = [re.sub(",priv-key=.*", "", flag)]
    server.start()
    equal(read(server, token), "OK")
    contains(ctl(server, "--user=ann:annpw", "get", "k", check=False)[2], "token signing attempted with verify-only key")
    server.stop()


@test
def bad_settings_end_the_start_with_their_reason():
    for value, reason in (("jwt", "auth: invalid auth signature method"), ("jwt,sign-method=none", "invalid auth signature method"),
                          ("jwt,sign-method=RS256", "auth: missing key data"),
                          ("jwt,sign-method=RS256,priv-key=/nonexistent/key", "/nonexistent/key"),
                          ("jwt,sign-method=HS256,ttl=5", "missing unit in duration")):
        server = Server(flags=["--auth-token=" + value]).start(wait=False)
        equal(server.process.wait(20) != 0, True)
        with open(server.log, encoding="utf-8") as log:
            contains(log.read(), reason)


def refused(server: Server, token: str) -> bool:
    """Soon: the key's files are looked at every few seconds, and at a signal."""
    end = time.monotonic() + 60
    while read(server, token) == "OK" and time.monotonic() < end:
        time.sleep(0.05)
    return read(server, token) == "etcdserver: invalid auth token"


@test
def a_key_is_replaced_under_a_running_server():
    flag, other, third = (setting("ES256") for _ in range(3))
    folder = flag.rsplit("priv-key=", 1)[1][:-len("/key")]
    server = Server(flags=[flag]).start()
    enable(server)
    token = login(server)
    for source, is_told in ((other, True), (third, False)):
        for name in ("key", "pub"):
            shutil.copy(source.rsplit("priv-key=", 1)[1][:-len("key")] + name, os.path.join(folder, name))
        if is_told:
            server.process.send_signal(signal.SIGHUP)
        equal(refused(server, token), True)
        token = login(server)
        equal(read(server, token), "OK")
    with open(os.path.join(folder, "key"), "w", encoding="utf-8") as key:
        key.write("no key\n")
    server.process.send_signal(signal.SIGHUP)
    wait_for_log(server, "usable JWT key")
    equal((read(server, token), read(server, login(server))), ("OK", "OK"))
    equal(server.stop(), -15)


run()
