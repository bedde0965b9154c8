// Works, watches and publishes until it is killed; see steady_test.go.
#include "steps.h"

#include <pthread.h>

static void *fetch(void *sub) {
    for (;;) {
        natsMsgList list = {0};
        natsStatus s = natsSubscription_Fetch(&list, sub, 10, 30000, NULL);
        if (s != NATS_OK && s != NATS_TIMEOUT) printf("fetch fails: %s\n", natsStatus_GetText(s));
        for (int i = 0; i < list.Count; i++) {
            natsMsg_Ack(list.Msgs[i], NULL);
            puts("fetcher");
        }
        natsMsgList_Destroy(&list);
    }
    return NULL;
}

static void *watch(void *watcher) {
    for (;;) {
        kvEntry *entry = NULL;
        if (kvWatcher_Next(&entry, watcher, patience) == NATS_OK) puts("watcher");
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
    for (;; nats_Sleep(50)) {
        if (js_Publish(NULL, js, "results", "", 0, &quick, NULL) == NATS_OK) puts("publisher");
    }
}
