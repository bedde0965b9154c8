// Package durables keeps copies of the durable consumers of memory streams on the other servers of
// a cluster. A stream that has lost all its replicas begins again with the consumers that its
// server has on disk (stores.SavedConsumers), but a pod without a volume has lost these, too.
//
// The stream's leader sends each change to all linked servers, and the whole list to a server that
// connects. These keep the configurations in memory. A stream that begins again asks all of them,
// and takes the latest stores.Edition of the list. Lists are never merged, so a consumer that the
// latest one lacks stays deleted.
//
// Members in other clusters get copies, too, because all pods of a cluster may be replaced at once.
// No client waits for them.
//
// The copies are no replicated state: only the entries that recreate the consumers are. So a stream
// of one replica still changes its consumers while no other server is linked. Such a change is lost
// if the store is lost before a link returns.
package durables
