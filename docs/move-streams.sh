#!/bin/sh
# Moves the streams of an account to a cluster that joins the old one as a leaf node, while both are in use.
# See live-migration.md. It needs nats and jq, the contexts "old" and "new" (or OLD and NEW), and the JetStream
# domains "old" and "new" (or DOMAIN and NEW_DOMAIN). Its state is in the directory "moving", so you can repeat
# a command that was interrupted.
#
#   move-streams.sh copy             copies all streams, and keeps the copies up to date
#   move-streams.sh take STREAM...   moves streams with their consumers to the new cluster
#   move-streams.sh watchers         reconnects waiting clients of the old cluster to the moved streams
#
# "take" writes moving/moved.conf, the mappings that lead clients of the old cluster to the moved streams.
# RELOAD is a command that copies this file to the old servers and reloads them.
set -eu

domain=${DOMAIN:-old}
there="\$JS.$domain.API"
old() { nats --context "${OLD:-old}" --js-domain "$domain" "$@" </dev/null; }
new() { nats --context "${NEW:-new}" "$@" </dev/null; }

# is reports whether a condition holds for a document.
is() { jq -e "$2" "$1" >/dev/null; }

# ask sends the document "$3" to the subject "$2" of a cluster, "$1", and ends if that refuses it.
ask() {
    "$1" request "$2" "$(cat "$3")" --raw --no-templates 2>/dev/null >moving/answer
    if is moving/answer '.error != null'; then
        jq -r --arg s "$2" '"\($s): \(.error.description)"' moving/answer >&2
        exit 1
    fi
}

# update changes a stream: "$1" "$2" is old "$there" or new "\$JS.API", then come its name and the file.
update() { ask "$1" "$2.STREAM.UPDATE.$3" "$4"; }

# whole says which streams come over as a backup: those that cannot be a mirror, would have messages twice, or may have more
# than what they copy from.
whole='.mirror != null or .sources != null or .sealed or .allow_msg_counter or .allow_msg_schedules
    or (.retention == "workqueue" and .subject_transform != null)'

# sessions reports whether a stream is of the old servers' MQTT clients. They need it there until they are disconnected.
sessions() {
    case $1 in "\$MQTT_"*) echo "$1: stays, see live-migration.md for MQTT" ;; *) return 1 ;; esac
}

# describe keeps what the new cluster tells of a stream, and the configuration that it has in the old one, or had before close_old.
describe() {
    new stream info "$1" --json 2>/dev/null >moving/there || : >moving/there
    old stream info "$1" --json | jq --arg s "$1" '.config | del(.placement) | select(.subjects != ["_moved." + $s])' >moving/now
    [ ! -s moving/now ] || mv moving/now "moving/$1.json"
    if [ ! -s "moving/$1.json" ]; then
        echo "$1: not found in the old cluster" >&2
        exit 1
    fi
}

# follows reports whether the stream of the new cluster copies the one of the same name in the old cluster.
follows() {
    jq -se --arg s "$1" --arg api "$there" \
        'any(.[].config | .mirror, .sources[]?; .name == $s and .external.api == $api)' moving/there >/dev/null
}

# taken reports whether the new cluster has taken a stream over.
taken() { [ -e "moving/$1.last" ] && ! follows "$1"; }

# free reports whether the new cluster has no other stream of the same name.
free() {
    if [ ! -e "moving/$1.queue" ] && [ -s moving/there ] && ! follows "$1"; then
        echo "$1: the new cluster has another stream of this name" >&2
        return 1
    fi
}

# mirror has the new cluster copy a stream, and leaves all else to the old one.
mirror() {
    free "$1" || return 1
    jq --arg s "$1" --arg api "$there" 'del(.subjects, .first_seq, .republish, .subject_transform,
            .subject_delete_marker_ttl, .allow_atomic, .allow_batched)
        | .retention = "limits" | .mirror = {name: $s, external: {api: $api}}' "moving/$1.json" >moving/mirror
    follows "$1" || new stream add --config moving/mirror >/dev/null
}

copy() {
    failed=0
    for s in $(old stream ls --all --names); do
        ! sessions "$s" || continue
        describe "$s"
        if taken "$s"; then
            echo "$s: already moved"
            continue
        fi
        if is "moving/$s.json" ".retention == \"workqueue\" or $whole"; then
            echo "$s: is copied by 'take'"
            continue
        fi
        if mirror "$s"; then
            echo "$s: is being copied"
        else
            failed=1
        fi
    done
    return $failed
}

# list writes what the old cluster tells of a stream's consumers, each in a line.
list() {
    : >moving/consumers
    offset=0 total=1
    while [ $offset -lt "$total" ]; do
        old request "$there.CONSUMER.LIST.$1" "{\"offset\": $offset}" --raw 2>/dev/null >moving/answer
        jq -c '.consumers[]? | select(.config.sourcing != true)' moving/answer >>moving/consumers
        offset=$((offset + 256)) total=$(jq '.total // 0' moving/answer)
    done
}

# kept says which consumers move. The others are of clients that read without acks, and create another one when theirs is gone.
kept='.config | .durable_name != null or .ack_policy != "none"'

# consumers stops the consumers of a stream and creates them in the new cluster, where they were. An old one that is pulled
# from stays and matches nothing more, because its clients would stop if it were deleted.
consumers() {
    list "$1"
    jq -c "select($kept)" moving/consumers >moving/kept
    while read -r info; do
        printf '%s\n' "$info" >moving/consumer
        c=$(jq -r .name moving/consumer)
        if is moving/consumer '.config.filter_subject // "" | startswith("_moved.") | not'; then
            cp moving/consumer "moving/$1.$c.consumer"
            jq '{stream_name, action: "update", config: (.config | del(.filter_subjects) | .filter_subject = "_moved." + $c)}' --arg c "$c" \
                moving/consumer >moving/stopped
            ask old "$there.CONSUMER.CREATE.$1.$c._moved.$c" moving/stopped
        fi
        jq --slurpfile stream "moving/$1.json" '
            (if .num_ack_pending == 0 then [.ack_floor.stream_seq, .delivered.stream_seq] | max else .ack_floor.stream_seq end) as $done
            | (if .paused then {} else {pause_until: null} end) as $pause
            | {stream_name, config: (.config + $pause | del(.opt_start_time, .opt_start_seq)
            | if .durable_name == null then .inactive_threshold = ([.inactive_threshold, 300000000000] | max) else . end
            | if $stream[0].retention == "workqueue" then .deliver_policy = "all"
              else .deliver_policy = "by_start_sequence" | .opt_start_seq = $done + 1 end)}' "moving/$1.$c.consumer" >moving/anew
        ask new "\$JS.API.CONSUMER.CREATE.$1.$c$(jq -r '.config.filter_subject // "" | if . == "" then . else "." + . end' moving/anew)" moving/anew
        if is moving/consumer '.config.deliver_subject != null'; then
            old consumer rm "$1" "$c" --force
        fi
        echo "$1 > $c: continues in the new cluster"
    done <moving/kept
}

# close_old has the old stream take nothing any more, so that the new one can.
close_old() {
    if is "moving/$1.json" '.subjects != null'; then
        jq --arg s "$1" '.subjects = ["_moved." + $s]' "moving/$1.json" >moving/closed
        update old "$there" "$1" moving/closed
    fi
}

# state asks for a number of a stream's state.
state() { "$1" stream info "$2" --json | jq ".state.$3"; }

# copied waits until the new stream has what the old one has now.
copied() {
    last=$(state old "$1" last_seq)
    until [ "$(state new "$1" last_seq)" -ge "$last" ]; do sleep 0.1; done
}

# finish waits as long as workers process what a closed work queue holds.
finish() {
    left=$(state old "$1" messages) idle=0
    while [ "$left" != 0 ] && [ $idle -lt 30 ]; do
        sleep 1
        before=$left left=$(state old "$1" messages) idle=$((idle + 1))
        if [ "$left" != "$before" ]; then
            idle=0
        elif [ $idle -gt 2 ]; then
            list "$1"
            jq -se 'any(.num_ack_pending > 0)' moving/consumers >/dev/null || return 0
        fi
    done
}

# queue has a new stream take the jobs that come, and then those that no worker has processed in the old one.
queue() {
    free "$1" || exit 1
    close_old "$1"
    # Sequences go on, so that no ack of an old job is taken for one of a new job.
    jq --argjson last "$(state old "$1" last_seq)" '.first_seq = $last + 1' "moving/$1.json" >"moving/$1.queue"
    [ -s moving/there ] || new stream add --config "moving/$1.queue" >/dev/null
    finish "$1"
    consumers "$1"
    [ "$(state old "$1" messages)" != 0 ] || return 0
    jq --arg s "$1" --arg api "$there" '.sources = [{name: $s, external: {api: $api},
        subject_transforms: [.subjects[] | {src: ., dest: ""}]}]' "moving/$1.queue" >moving/rest
    update new "\$JS.API" "$1" moving/rest
    until new stream info "$1" --json | jq -e '.sources[0] | .active >= 0 and .lag == 0' >/dev/null; do sleep 0.5; done
    update new "\$JS.API" "$1" "moving/$1.queue"
}

# mappings writes what leads clients of the old cluster to the streams that the new one has taken: all, once none is left.
mappings() {
    to="\$JS.${NEW_DOMAIN:-new}.API"
    left=0
    for s in $(old stream ls --all --names); do [ -e "moving/$s.last" ] || left=1; done
    if [ $left = 0 ]; then
        printf '"%s.>": "%s.%s>"\n' "\$JS.API" "$to" "" "\$KV" "$to" "\$KV." "\$OBJ" "$to" "\$OBJ."
        return
    fi
    for last in moving/*.last; do
        s=$(basename "$last" .last)
        for request in "STREAM.*.$s" "STREAM.*.*.$s" "DIRECT.GET.$s" "DIRECT.GET.$s.>" "CONSUMER.*.$s" "CONSUMER.*.$s.>" \
            "CONSUMER.MSG.NEXT.$s.*" "CONSUMER.DURABLE.CREATE.$s.*" "CONSUMER.LEADER.STEPDOWN.$s.*"; do
            echo "$request" | awk -v to="$to" '{ n = split($0, t, "."); out = to; w = 0
                for (i = 1; i <= n; i++) out = out "." (t[i] == "*" ? "{{wildcard(" ++w ")}}" : t[i])
                print "\"$JS.API." $0 "\": \"" out "\"" }'
        done
        case $s in KV_*) echo "\"\$KV.${s#KV_}.>\": \"$to.\$KV.${s#KV_}.>\"" ;; esac
    done
}

# created asks a cluster, "$2" and what follows, when the stream was created that its clients use.
created() {
    subject="\$JS.API.STREAM.INFO.$1"
    shift
    "$@" request "$subject" '' --raw </dev/null 2>/dev/null | jq .created
}

# lead has clients of the old cluster use a stream in the new one.
lead() {
    mappings >moving/moved.new
    mv moving/moved.new moving/moved.conf
    if [ -z "${RELOAD:-}" ]; then
        echo "$1: copy moving/moved.conf to the old servers, reload them, and call $0 watchers"
        return
    fi
    sh -c "$RELOAD"
    anew=$(created "$1" new)
    for _ in 1 2; do # each may ask another server
        until [ "$(created "$1" nats --context "${OLD:-old}")" = "$anew" ]; do sleep 0.2; done
    done
    watchers "$1"
}

# can_save tries the backup of a memory stream while that is still open, because nats v0.5.0 and servers before 2.15 refuse it.
can_save() {
    rm -rf moving/backup
    if is "moving/$1.json" '.storage == "memory"' && ! old backup stream "$1" moving/backup --no-progress >/dev/null; then
        echo "$1: this memory stream cannot be backed up, and stays as it is. Delete it, and create it in the new cluster" >&2
        return 1
    fi
}

take() {
    ! sessions "$1" || return 0
    describe "$1"
    if taken "$1"; then
        echo "$1: already moved"
        lead "$1"
        return
    fi
    if is "moving/$1.json" "$whole"; then
        free "$1" || exit 1
        can_save "$1" || exit 1
        is "moving/$1.json" .sealed || close_old "$1"
        rm -rf moving/backup
        old backup stream "$1" moving/backup --no-progress >/dev/null
        new backup restore stream moving/backup --config "moving/$1.json" --no-progress >/dev/null
        touch "moving/$1.last"
        consumers "$1"
    elif is "moving/$1.json" '.retention == "workqueue"'; then
        queue "$1"
    else
        mirror "$1" || exit 1
        is moving/there '.mirror.lag < 1000' || copied "$1"
        if is "moving/$1.json" '.retention == "interest"'; then # which drops what its consumers do not match
            close_old "$1"
            copied "$1"
        fi
        consumers "$1"
        close_old "$1"
        copied "$1"
        touch "moving/$1.last"
        update new "\$JS.API" "$1" "moving/$1.json"
    fi
    touch "moving/$1.last"
    echo "$1: moved"
    lead "$1"
}

# watchers has the clients that wait for a stream in the old cluster ask again, which leads them to the new one. Those that read
# without acks miss their consumer and create another one. If the others pull from a consumer without replicas, they ask again
# when their request expires.
watchers() {
    list "$1"
    jq -r "if $kept then \"STEPDOWN\" else \"DELETE\" end + \" \" + .name" moving/consumers >moving/waiting
    while read -r what c; do
        case $what in
        DELETE) old consumer rm "$1" "$c" --force ;;
        *) old request "$there.CONSUMER.LEADER.STEPDOWN.$1.$c" '' --raw >/dev/null 2>&1 || true ;;
        esac
    done <moving/waiting
}

mkdir -p moving
case ${1:-} in
copy) copy ;;
watchers)
    for last in moving/*.last; do
        [ ! -e "$last" ] || watchers "$(basename "$last" .last)"
    done
    ;;
take)
    shift
    for s in "$@"; do take "$s"; done
    ;;
*)
    sed -n '2,14s/^# \{0,1\}//p' "$0"
    exit 2
    ;;
esac
