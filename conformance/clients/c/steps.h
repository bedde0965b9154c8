// What every part needs: notes of what a step sees, and one line for its result.
#ifndef STEPS_H
#define STEPS_H

#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

// patience is how long a step waits for what should come, in milliseconds.
enum { patience = 20000 };

// note adds to the line of the current step.
void note(const char *format, ...) __attribute__((format(printf, 1, 2)));

// note_msg adds a message with its headers, and destroys it.
void note_msg(natsMsg *m);

// note_list adds the messages of a fetch with their sequences, and acknowledges them.
void note_list(natsMsgList *list);

// finish prints the line of a step: what was noted, and how it failed if it did. code is that of
// JetStream's API, or NULL.
void finish(const char *step, natsStatus s, jsErrCode *code);

// need ends the program if something fails that no step is about.
void need(const char *what, natsStatus s);

// connect_to makes options with patience for reconnects, or without any, and connects.
natsOptions *options(const char *urls);
natsConnection *connect_to(const char *urls);

// replicas are those of each stream.
int replicas(void);

void messages(const char *urls);
void streams(const char *urls);
void consumers(const char *urls);
void keyvalue(const char *urls);
void logins(const char *urls);
void failover(const char *urls);
void steady(const char *urls);

#endif
