// Package offsite stores incremental backups of streams in a bucket. It knows nothing of servers,
// so the command line can read a bucket without a server.
//
// # What is in a bucket
//
//	<account>/<stream>/<incarnation>/part-<first>-<last>-<random>
//	<account>/<stream>/<incarnation>/backup-<history>-<index>-<time>-<random>
//	<account>/<stream>/<incarnation>/begun-<history>-<index>-<time>-<random>
//	<account>/<stream>/<incarnation>/settled-<history>-<index>-<time>-<random>
//	<account>/<stream>/<incarnation>/deleted-<time>-<history>-<index>-<time>-<random>
//	<account>/<stream>/<incarnation>/from-<incarnation>
//	<account>/<stream>/<incarnation>/restored-<time>
//	<account>/<stream>/<incarnation>/purged-<cluster>
//	=clusters/<cluster>/<server>
//
// A part holds the messages of a range of sequences, as a piece of an archive of package backup. A
// backup is a small object that is written last. It holds the stream's configuration, state and
// consumers, the list of parts with its messages, and the sequences that were deleted. A part that
// no backup refers to does not count. A "begun" backup does not have all messages yet: the first
// backup of a large stream is made in several steps, and another server can continue it. The mark
// "deleted" says when the stream was deleted, and after which backup.
//
// An incarnation of a stream is identified by its cluster and its group in that cluster. A stream
// that is deleted and created again is a new incarnation. Within an incarnation, the backup with
// the highest history and index is the newest, whatever the clocks say. The index is an index of
// the stream's log. A bucket lists in any order, so Store.list and Store.walk sort the names.
//
// # Lost messages
//
// The history grows when the stream is found to have gone back (Series.compare): its servers were
// given up, or set back to older disks. The last backup of the former history may then be the only
// copy of some messages. It is kept and reported, and no restore passes over it in silence, until
// the mark "settled" names it. That mark is written when the backup is restored or given up, or at
// once if the stream has all of its messages.
//
// # Several clusters
//
// Two incarnations are never treated as the same stream just because they have the same name. The
// mark "from" says which incarnation a stream was restored from, and each server writes a sign of
// life every minute. A cluster replaces another cluster if it has restored from it and the other
// has been silent ever since. Only then does a restore of the new cluster's backups include the
// streams that it had not restored yet (Contents.Choose), and only then are the old backups removed
// (Store.Sweep). A rehearsal during an outage looks the same, so the user names the cluster.
//
// # Damage
//
// A Series compares the sizes of its parts with the bucket's listing, and reads a share of them
// again each time (Series.sound). The next backup uploads the messages of damaged parts again.
//
// # Why no backup loses a part
//
// No name of a part or backup is used twice, so two servers that both believe that they lead a
// stream never overwrite each other's objects. Three rules keep the needed parts; see Series:
//
//   - The writer of a backup knows the newest backup. If that knowledge is older than staleAfter,
//     it reads the newest backup again. It then has saveTime to finish.
//   - A backup is removed only when the next backup is older than a day. So the backup that a
//     writer relies on still exists when the writer has finished.
//   - A part is removed only when it is older than a day and no backup refers to it. If any backup
//     cannot be read, no part is removed.
//
// # Two kinds of time
//
// Objects are removed by their age on the bucket's clock, so a server's wrong clock removes none.
// But every object of a copied bucket has a new time. So a restore chooses only by the times that
// servers have put into names and signs. For marks and signs of releases up to 0.4.0, which have
// none, the bucket's time counts as an upper bound.
package offsite
