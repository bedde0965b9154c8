// Every way to log in. LOGINS is the directory with the keys, URL_* are the servers.
#include "steps.h"

#include <ctype.h>

static const char *file(const char *name) {
    static char paths[4][1024];
    static int next;
    char *path = paths[next++ % 4];
    snprintf(path, sizeof paths[0], "%s/%s", getenv("LOGINS"), name);
    return path;
}

static natsOptions *to(const char *server) {
    char name[64] = "URL_";
    for (int i = 0; server[i]; i++) name[4 + i] = (char)toupper(server[i]), name[5 + i] = 0;
    natsOptions *o = options(getenv(name));
    natsOptions_SetAllowReconnect(o, false);
    return o;
}

// try_to_enter logs in, does a round trip and destroys the options. It repeats a refused login
// until it has had so many tries.
static void try_to_enter(const char *step, natsOptions *o, int tries) {
    natsConnection *nc = NULL;
    natsStatus s;
    do s = natsConnection_Connect(&nc, o);
    while (s == NATS_CONNECTION_AUTH_FAILED && --tries > 0);
    if (s == NATS_OK) s = natsConnection_Flush(nc);
    finish(step, s, NULL);
    natsConnection_Destroy(nc);
    natsOptions_Destroy(o);
}

static void enter(const char *step, natsOptions *o) { try_to_enter(step, o, 1); }

// nats.c 3.4 leaves out a signature whose first byte is zero, so any server refuses one in 256 of
// its logins with a key.
static void enter_with_key(const char *step, natsOptions *o) { try_to_enter(step, o, 2); }

static void user(const char *step, const char *name, const char *password) {
    natsOptions *o = to("users");
    natsOptions_SetUserInfo(o, name, password);
    enter(step, o);
}

static void certificate(const char *step, const char *server, bool authority, bool own) {
    natsOptions *o = to(server);
    natsOptions_SetSecure(o, true);
    if (authority) natsOptions_LoadCATrustedCertificates(o, file("ca.pem"));
    if (own) natsOptions_LoadCertificatesChain(o, file("app.pem"), file("app.key"));
    natsOptions_SetExpectedHostname(o, "localhost");
    enter(step, o);
}

static void refused(natsConnection *nc, natsSubscription *sub, natsStatus s, void *closure) { *(volatile natsStatus *)closure = s; }

static void limits(void) {
    volatile natsStatus told = NATS_OK;
    natsOptions *o = to("users");
    natsConnection *nc = NULL;
    natsSubscription *sub = NULL;
    natsOptions_SetUserInfo(o, "limited", "secret");
    natsOptions_SetErrorHandler(o, refused, (void *)&told);
    need("connect", natsConnection_Connect(&nc, o));
    natsConnection_PublishString(nc, "closed.a", "x");
    natsStatus s = natsConnection_Flush(nc);
    const char *last = NULL;
    natsConnection_GetLastError(nc, &last);
    note("%s ", last ? last : "");
    finish("publish without permission", s, NULL);
    s = natsConnection_SubscribeSync(&sub, nc, "closed.a");
    if (s == NATS_OK) s = natsConnection_Flush(nc);
    last = NULL;
    natsConnection_GetLastError(nc, &last);
    note("%s ", last ? last : "");
    finish("subscribe without permission", s, NULL);
    for (int i = 0; i < 1000 && told == NATS_OK; i++) nats_Sleep(5);
    note("%s ", natsStatus_GetText(told));
    finish("the handler of errors", NATS_OK, NULL);
    natsSubscription_Destroy(sub);
    natsConnection_Destroy(nc);
    natsOptions_Destroy(o);
}

void logins(const char *urls) {
    user("user and password", "app", "secret");
    user("a hashed password", "hashed", "secret");
    user("a wrong password", "app", "wrong");
    enter("no login", to("users"));
    natsOptions *o = to("token");
    natsOptions_SetToken(o, "a token");
    enter("a token", o);
    o = to("token");
    natsOptions_SetToken(o, "another");
    enter("a wrong token", o);
    o = to("users");
    natsOptions_SetNKeyFromSeed(o, getenv("NKEY"), file("user.seed"));
    enter_with_key("an NKey", o);

    certificate("a certificate", "tls", true, true);
    certificate("no certificate", "tls", true, false);
    certificate("no authority", "tls", false, true);
    certificate("a certificate that names the user", "map", true, true);
    enter("no TLS", to("tls"));
    certificate("TLS that the server does not have", "token", true, false);

    static const char *const names[] = {"user", "bearer", "expired", "limited", "stranger"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char name[64];
        snprintf(name, sizeof name, "%s.creds", names[i]);
        o = to("operator");
        natsOptions_SetUserCredentialsFromFiles(o, file(name), NULL);
        snprintf(name, sizeof name, "credentials: %s", names[i]);
        enter_with_key(name, o);
    }
    enter("no credentials", to("operator"));
    limits();
}
