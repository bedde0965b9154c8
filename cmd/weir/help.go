package main

const serverFlags = `
Server:
    -a, --addr, --net HOST           listen on this host (0.0.0.0; 127.0.0.1 without a login
                                     or a port)
    -p, --port PORT                  listen on this port for clients (4222; -1: any free one)
    -n, --name, --server_name NAME   name of the server
    -P, --pid FILE                   write the process id to a file
    -m, --http_port PORT             listen on this port for monitoring
    -c, --config FILE                configuration file; flags win over it
    -t                               check the configuration and exit
        --test_reload FILE           with -t: may a server reload this configuration in place of
                                     that of -c? The exit status is 3 if it needs a restart
    -sl, --signal COMMAND[=PID]      signal a running server: stop, quit, term, reopen,
                                     reload, ldm; PID is a number, a pid file or, on
                                     Windows, the name of a service
        --profile PORT               profiles of this process for go tool pprof
        --client_advertise HOST:PORT address to report to clients and other servers
        --ports_file_dir DIR         write the listeners' addresses to a file there

TLS:
        --tls                        clients must use TLS; --tls=false turns it off
        --tlscert FILE               certificate
        --tlskey FILE                key of the certificate
        --tlsverify                  clients must present a certificate; --tlsverify=optional: they may
        --tlscacert FILE             authorities that sign client certificates
    -ms, --https_port PORT           monitoring over HTTPS
        --help_tls                   list cipher suites and curves

Logging:
    -l, --log FILE                   log to a file
    -s, --syslog                     log to this machine's syslog, or to the Windows event log
    -r, --remote_syslog URL          log to the syslog at udp://HOST:PORT or tcp://HOST:PORT
        --log_size_limit BYTES       rotate the log file at this size
        --log_format FORMAT          text, or json for an object on each line (text)
    -T, --logtime=BOOL               timestamps on lines (true)
        --logtime_utc                timestamps in UTC
    -D, --debug                      debug lines
    -V, --trace                      trace the protocol
    -VV                              the same as -V
    -DV, -DVV                        -D with -V, or with -VV
        --max_traced_msg_len BYTES   longest payload in a trace

JetStream:
    -js, --jetstream                 enable JetStream
    -sd, --store_dir DIR             directory for stored data

Authorization:
        --user NAME                  user name of clients
        --pass PASSWORD              password of that user
        --auth TOKEN                 token of clients, in place of a user

Cluster:
        --cluster, --cluster_listen URL   listen for other servers; empty turns it off
        --cluster_name NAME
        --cluster_advertise HOST:PORT     address to report to other servers
        --routes URL,URL             servers to connect to
        --no_advertise               do not report this server to clients of others
        --connect_retries N          no effect: servers are dialled until they answer

Other:
    -h, --help
    -v, --version
`

const devUsage = `Runs a Weir cluster with JetStream on this machine, in one process.

Usage:
    weir dev [flags]

    -c, --config FILE  create the streams and buckets of this file; its other keys do not apply
        --nodes N      number of servers (3)
        --data DIR     directory for stored data (weir-data)
        --memory       store in memory only
        --port PORT    client port of the first server; the others follow (4222)
        --http PORT    monitoring port of the first server; the others follow (8222)
        --verbose      log everything, not only warnings and errors
    -D, --debug        log debug lines as well
`

const statusUsage = `Lists what is wrong in a cluster, each problem with its cause and the next step.
Lost data and missing servers come first, as they often cause the problems that
follow. The exit status is 1 if a problem is critical, or if no server
answers. With warnings alone it is 0.

Usage:
    weir status [flags] [URL]

URL is the monitoring port of any server (http://127.0.0.1:8222). With one of the
flags or variables for a login, or a context, and no URL, the command asks as a client
instead: a user of the system account sees everything, other users their own account.

Flags:
        --all                up to 100 problems of each kind, in place of 3
        --can-stop SERVER    only say whether that server can stop now: status 0 if the
                             cluster and all replicated streams keep their majority
        --for-good           with --can-stop: it must not have a stream of one replica either
        --json               print JSON
` + loginUsage

const healthUsage = `Asks one server whether it is healthy, for the health checks of containers. The
exit status is 1 if it is not. To see whether messages get through, use weir status.

Usage:
    weir health [URL]

URL is the server's monitoring port (http://127.0.0.1:8222). It may have the options
of /healthz, as in http://127.0.0.1:8222/healthz?js-enabled-only=true.
`

const takeoverUsage = `When weir starts for the first time with the configuration file of a nats-server,
it takes over its streams, consumers and buckets. This lists what would come over,
the room it needs, and what would be lost. It changes nothing, and nats-server may
still run. The exit status is 1 if something would be lost, or if Weir would wait.

Usage:
    weir takeover --dry-run -c FILE   the configuration file of nats-server
    weir takeover --without SERVER -c FILE
        for a cluster that waits for a server which will not come back: take over
        what the others have. SERVER is its name, or the id that the log has
    weir takeover --again -c FILE
        if nats-server ran again after the takeover: put Weir's store aside and
        take over what nats-server has now. Run it on all servers
    weir takeover --keep -c FILE
        in the same case: continue with Weir's store. Run it on all servers
`

const scrubUsage = `Reads everything that a stopped server has stored, and lists damage. The exit
status is 1 if there is any.

Usage:
    weir scrub -c FILE      the server's configuration file
    weir scrub --data DIR   its store_dir, or a directory weir.removed-TIME.
                            Add -c FILE if the store is encrypted

With --export DIR it writes every file stream, with its consumers, as backups
into a new directory, and says what may be missing. The backups are not
encrypted. The store stays as it is, and no other server is needed. Each stream
is written twice, for "weir backups restore" and for "nats backup restore".
--for weir or --for nats writes only one of the two.

With --copy-diverged DIR it only copies into DIR, decrypted, the replicas that
the server has saved after other servers were set back to older disks.
`

const backupsUsage = `Backups in the bucket that the backups block of the configuration names.

Usage:
    weir backups list -c FILE [STREAM...]       the newest backup of each stream, or all
                                                backups of the streams that you name
    weir backups fetch -c FILE DIR [STREAM...]  write backups to a directory, for
                                                nats backup restore account DIR and
                                                nats backup restore stream DIR/STREAM
    weir backups restore                        have the servers restore streams that do
                                                not exist; see weir backups restore -h
    weir backups now                            have the servers save streams at once,
                                                and wait; see weir backups now -h
    weir backups give-up -c FILE STREAM...      do without messages that streams have
                                                lost, and that only a backup has
    weir backups remove -c FILE --cluster ID    delete all backups of a cluster that no
                                                longer runs

FILE is the configuration of a server. Commands with -c need no running server.

Flags, before other arguments:
        --before TIME    only backups before a time: 2h ago, or "2026-12-24 18:00"
        --account NAME   only streams of this account
        --cluster ID     only backups of this cluster, if several have some
        --json           list as JSON
        --skip-damaged   fetch what can be read of a damaged backup
        --allow-unencrypted   with a key: also read backups from before it was added
`

const restoreUsage = `Has the servers restore what is in their bucket and does not exist, as after the
loss of a cluster. You can repeat the command after any interruption. The exit
status is 1 if a stream could not be restored.

Usage:
    weir backups restore [flags] [STREAM...]

A user of the system account restores the streams of all accounts, other users
those of their own. Without a STREAM, streams that were deleted stay deleted.

Flags:
        --before TIME        the last backups before a time: 2h ago, or "2026-12-24 18:00"
        --account NAME       for the system account: only the streams of this account
        --as NAME            restore one STREAM as a copy, beside the one that exists
        --from DIR           with --as: not from the bucket, but from a folder with one
                             backup, such as those in diverged/
        --cluster ID         the cluster whose backups you want, if several have some
        --skip-damaged       restore what can be read of a damaged backup
        --allow-unencrypted  for the system account: also backups from before the key was added
` + loginUsage

const nowUsage = `Has the servers save streams at once, and waits until they have. The backups have
all that was acknowledged before. The exit status is 1 if a stream is not saved.

Usage:
    weir backups now [flags] [STREAM...]

A user of the system account saves the streams of all accounts, other users
those of their own.

Flags:
        --account NAME       for the system account: only the streams of this account
` + loginUsage

const loginUsage = `    -s, --server URL         servers to connect to ($NATS_URL)
        --context NAME       a context of the nats command ($NATS_CONTEXT)
        --no-context         use no context, not even the selected one
        --user, --password   ($NATS_USER, $NATS_PASSWORD); for other logins see weir help login
`

const connectUsage = `Flags of the commands that connect: status, apply, alarms, jobs, letters, hold, upgrade,
backups restore and backups now. They are those of the nats command.

    -s, --server URL         servers to connect to ($NATS_URL)
        --context NAME       a context of the nats command, or its file ($NATS_CONTEXT)
        --no-context         use no context, not even the selected one
        --user, --password   ($NATS_USER, $NATS_PASSWORD)
        --token              ($NATS_TOKEN)
        --creds, --nkey      files ($NATS_CREDS, $NATS_NKEY)
        --jwt, --seed        a user's JWT and seed ($NATS_JWT, $NATS_SEED)
        --tlscert, --tlskey, --tlsca   files ($NATS_CERT, $NATS_KEY, $NATS_CA)
        --tlsfirst           begin with the TLS handshake
        --socks-proxy URL    such as socks5://host:1080 ($NATS_SOCKS_PROXY)
        --js-domain NAME     the JetStream domain of the servers
        --js-api-prefix SUBJECT   where the account imports the JetStream API of another
        --inbox-prefix SUBJECT    in place of _INBOX

A secret may also be file://PATH or env://VARIABLE.
`
