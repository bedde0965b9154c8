// Works, watches and publishes until it is killed; see steady_test.go.
#include "steps.h"

#include <pthread.h>

static void print(const char *role, natsMsg *m) {
    printf("%s %.*s\n", role, natsMsg_GetDataLength(m), natsMsg_GetData(m));
}

static void *read_in_order(void *sub) {
    for (;;) {
        natsMsg *m = NULL;
        if (natsSubscription_NextMsg(&m, sub, patience) == NATS_OK) print("ordered", m);
        natsMsg_Destroy(m);
    }
    return NULL;
}

static void *fetch(void *sub) {
    for (;;) {
        natsMsgList list = {0};
        natsStatus s = natsSubscription_Fetch(&list, sub, 10, 30000, NULL);
        if (s != NATS_OK && s != NATS_TIMEOUT) printf("fetch fails: %s\n", natsStatus_GetText(s));
        for (int i = 0; i < list.Count; i++) {
            natsMsg_Ack(list.Msgs[i], NULL);
            print("fetcher", list.Msgs[i]);
        }
        natsMsgList_Destroy(&list);
    }
    return NULL;
}

static void *watch(void *watcher) {
    for (;;) {
        kvEntry *entry = NULL;
        if (kvWatcher_Next(&entry, watcher, patience) == NATS_OK && entry) printf("watcher %s\n", kvEntry_ValueString(entry));
        kvEntry_Destroy(entry);
    }
    return NULL;
}

void steady(const char *urls) {
    jsCtx *js = NULL;
    natsSubscription *sub = NULL;
    kvStore *kv = NULL;
    kvWatcher *watcher = NULL;
    jsSubOptions bind;
    jsPubOptions quick;
    pthread_t thread;
    setlinebuf(stdout);
    jsSubOptions_Init(&bind);
    bind.Stream = "JOBS", bind.Consumer = "c-fetcher";
    jsPubOptions_Init(&quick);
    quick.MaxWait = 500;
    need("jetstream", natsConnection_JetStream(&js, connect_to(urls), NULL));
    need("pull", js_PullSubscribe(&sub, js, NULL, "c-fetcher", NULL, &bind, NULL));
    need("bucket", js_KeyValue(&kv, js, "STATE"));
    need("watch", kvStore_WatchAll(&watcher, kv, NULL));
    if (pthread_create(&thread, NULL, fetch, sub) || pthread_create(&thread, NULL, watch, watcher)) exit(1);
    if (getenv("PLANNED")) {
        jsSubOptions ordered;
        jsSubOptions_Init(&ordered);
        ordered.Ordered = true;
        need("subscribe", js_SubscribeSync(&sub, js, "jobs", NULL, &ordered, NULL));
        if (pthread_create(&thread, NULL, read_in_order, sub)) exit(1);
    }
    for (;; nats_Sleep(50)) {
        if (js_Publish(NULL, js, "results", "", 0, &quick, NULL) == NATS_OK) puts("publisher");
    }
}
