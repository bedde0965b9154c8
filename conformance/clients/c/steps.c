#include "steps.h"

#include <stdarg.h>

static char line[1 << 20];
static size_t used;

void note(const char *format, ...) {
    va_list args;
    va_start(args, format);
    int n = vsnprintf(line + used, sizeof line - used, format, args);
    va_end(args);
    if (n > 0) used += (size_t)n;
    if (used >= sizeof line) used = sizeof line - 1;
}

static int by_name(const void *a, const void *b) { return strcmp(*(char *const *)a, *(char *const *)b); }

void note_msg(natsMsg *m) {
    if (m == NULL) {
        note("(none) ");
        return;
    }
    note("[%s '%.*s'", natsMsg_GetSubject(m), natsMsg_GetDataLength(m) > 60 ? 60 : natsMsg_GetDataLength(m), natsMsg_GetData(m));
    const char **keys = NULL;
    int n = 0;
    if (natsMsgHeader_Keys(m, &keys, &n) == NATS_OK) {
        qsort(keys, (size_t)n, sizeof *keys, by_name);
        for (int i = 0; i < n; i++) {
            const char **values = NULL;
            int count = 0;
            natsMsgHeader_Values(m, keys[i], &values, &count);
            for (int k = 0; k < count; k++) note(" %s=%s", keys[i], values[k]);
            free((void *)values);
        }
        free((void *)keys);
    }
    note("] ");
    natsMsg_Destroy(m);
}

void note_list(natsMsgList *list) {
    for (int i = 0; i < list->Count; i++) {
        jsMsgMetaData *meta = NULL;
        if (natsMsg_GetMetaData(&meta, list->Msgs[i]) == NATS_OK) {
            note("%lu/%lu ", (unsigned long)meta->Sequence.Stream, (unsigned long)meta->NumPending);
            jsMsgMetaData_Destroy(meta);
        }
        natsMsg_AckSync(list->Msgs[i], NULL, NULL);
    }
    natsMsgList_Destroy(list);
}

void finish(const char *step, natsStatus s, jsErrCode *code) {
    printf("%s: %.*s", step, (int)used, line);
    if (s != NATS_OK) {
        // The client keeps its last error, which may be that of an earlier step.
        natsStatus last = NATS_OK;
        const char *text = nats_GetLastError(&last);
        if (text == NULL || last != s || s == NATS_TIMEOUT) text = "";
        if (*text == '(' && strstr(text, ": ")) text = strstr(text, ": ") + 2; // the line of the client's source
        printf("failed: %s %d %s", natsStatus_GetText(s), code ? (int)*code : 0, text);
    }
    printf("\n");
    fflush(stdout);
    used = 0;
    if (code) *code = 0;
}

void need(const char *what, natsStatus s) {
    if (s == NATS_OK) return;
    const char *text = nats_GetLastError(NULL);
    fprintf(stderr, "%s: %s %s\n", what, natsStatus_GetText(s), text ? text : "");
    exit(1);
}

natsOptions *options(const char *urls) {
    static char copy[4096];
    const char *all[16];
    int n = 0;
    snprintf(copy, sizeof copy, "%s", urls);
    for (char *url = strtok(copy, ","); url != NULL && n < 16; url = strtok(NULL, ",")) all[n++] = url;
    natsOptions *o = NULL;
    need("options", natsOptions_Create(&o));
    need("servers", natsOptions_SetServers(o, all, n));
    natsOptions_SetNoRandomize(o, true);
    natsOptions_SetMaxReconnect(o, 10000);
    natsOptions_SetReconnectWait(o, 50);
    natsOptions_SetReconnectJitter(o, 10, 10);
    return o;
}

natsConnection *connect_to(const char *urls) {
    natsOptions *o = options(urls);
    natsConnection *nc = NULL;
    need("connect", natsConnection_Connect(&nc, o));
    natsOptions_Destroy(o);
    return nc;
}

int replicas(void) {
    const char *text = getenv("REPLICAS");
    return text ? atoi(text) : 1;
}

int main(int argc, char **argv) {
    static const struct {
        const char *name;
        void (*run)(const char *urls);
    } parts[] = {
        {"messages", messages}, {"streams", streams}, {"consumers", consumers},
        {"keyvalue", keyvalue}, {"logins", logins},   {"failover", failover},
        {"steady", steady},
    };
    for (size_t i = 0; argc > 2 && i < sizeof parts / sizeof *parts; i++) {
        if (strcmp(argv[1], parts[i].name) == 0) {
            parts[i].run(argv[2]);
            nats_CloseAndWait(1000);
            return 0;
        }
    }
    fprintf(stderr, "usage: run PART URLS\n");
    return 2;
}
