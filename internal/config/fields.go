package config

import (
	"maps"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nkeys"

	"weir/internal/config/syntax"
)

// schemaOf returns the schema of a block whose options are the fields of T. others has the handlers
// for options that need more than reading a value. A field's tags override the defaults:
//
//	key:"name"      its key, where that is not the field's name in lower case
//	key:"/"         a struct whose fields are options of this block, too
//	read:"port"     how its value is read, where the type does not say it
//	zero:"default"  0 stands for the default, as in nats-server
//
// A field without a key in options.csv is no option.
func schemaOf[T any](block string, others map[string]handler[T]) schema[T] {
	all := map[string]handler[T]{}
	for name, read := range fieldsOf(block, reflect.TypeFor[T]()) {
		all[name] = func(d *decoder, f *field, t *T) { read(d, f, reflect.ValueOf(t).Elem()) }
	}
	maps.Copy(all, others)
	return schema[T]{block, all}
}

// fieldsOf returns the functions that read a value into a struct of type t, by the name of the
// option.
func fieldsOf(block string, t reflect.Type) map[string]reader {
	type kind struct {
		block string
		t     reflect.Type
	}
	if known, ok := knownFields.Load(kind{block, t}); ok {
		return known.(map[string]reader)
	}
	fields := map[string]reader{}
	addFields(fields, block, t, nil)
	knownFields.Store(kind{block, t}, fields)
	return fields
}

// knownFields caches the results of fieldsOf, because a configuration may have thousands of
// accounts.
var knownFields sync.Map

func addFields(fields map[string]reader, block string, t reflect.Type, path []int) {
	for i := range t.NumField() {
		f := t.Field(i)
		at := append(path[:len(path):len(path)], i)
		key := keyOf(f)
		switch name, read := canonicalNames[block][key], readerOf(f); {
		case !f.IsExported():
		case key == "/" && f.Type.Kind() == reflect.Pointer:
			addFields(fields, block, f.Type.Elem(), at)
		case key == "/":
			addFields(fields, block, f.Type, at)
		case name != "" && fields[name] == nil && read != nil:
			fields[name] = func(d *decoder, f *field, into reflect.Value) { read(d, f, into.FieldByIndex(at)) }
		}
	}
}

// keyOf returns the key of a field: the value of its key tag, or its name in snake case.
func keyOf(f reflect.StructField) string {
	if key, named := f.Tag.Lookup("key"); named {
		return key
	}
	return strings.ToLower(wordStart.ReplaceAllString(f.Name, "${1}${3}_${2}${4}"))
}

// wordStart finds where a word of a field's name begins: in AllowNonTLS and in HTTPSPort.
var wordStart = regexp.MustCompile(`([a-z])([A-Z])|([A-Z])([A-Z][a-z])`)

// reader reads a value into a field.
type reader func(d *decoder, f *field, into reflect.Value)

func readerOf(f reflect.StructField) reader {
	read := readers[f.Type]
	if name := f.Tag.Get("read"); name != "" {
		read = readers[name]
	}
	if f.Tag.Get("zero") != "default" {
		return read
	}
	return func(d *decoder, f *field, into reflect.Value) {
		v := reflect.New(into.Type()).Elem()
		read(d, f, v)
		if !v.IsZero() {
			into.Set(v)
		}
	}
}

func into[V any](read func(*decoder, *field) (V, bool)) reader {
	return func(d *decoder, f *field, into reflect.Value) {
		if v, ok := read(d, f); ok {
			into.Set(reflect.ValueOf(v))
		}
	}
}

// blockOf returns a reader of blocks with a schema.
func blockOf[T any](schema func() schema[T]) reader {
	return func(d *decoder, f *field, into reflect.Value) {
		if d.is(f, syntax.KindBlock) {
			schema().decode(d, f.Value.Fields, into.Addr().Interface().(*T))
		}
	}
}

// readers is keyed by the name in a field's read tag, or by the type of the field.
var readers map[any]reader

func init() { // not in the declaration, which would be an initialization cycle
	readers = map[any]reader{
		reflect.TypeFor[bool]():          into(readBool),
		reflect.TypeFor[int]():           into(readInt),
		reflect.TypeFor[int64]():         into(readSize),
		reflect.TypeFor[string]():        into(readString),
		reflect.TypeFor[[]string]():      into(readStrings),
		reflect.TypeFor[time.Duration](): into(readInterval),
		reflect.TypeFor[Compression]():   into(readCompression),
		reflect.TypeFor[*Latency]():      into(readLatency),
		reflect.TypeFor[[]LeafRemote]():  into(readLeafRemotes),
		reflect.TypeFor[[]Mapping]():     into(readMappings),
		reflect.TypeFor[*MessageTrace](): into(readMessageTrace),
		reflect.TypeFor[OCSP]():          into(readOCSP),
		reflect.TypeFor[OCSPCache]():     into(readOCSPCache),
		reflect.TypeFor[OCSPMode]():      into(keyword(OCSPAuto, OCSPMust, OCSPAlways, OCSPNever)),
		reflect.TypeFor[OCSPPeer]():      into(readOCSPPeer),
		reflect.TypeFor[*Permissions]():  into(readPermissions),
		reflect.TypeFor[Response]():      into(readResponse),
		reflect.TypeFor[*TLS]():          into(readTLS(tlsForClients)),
		reflect.TypeFor[[]User]():        into(readUsers),
		reflect.TypeFor[WriteTimeout]():  into(keyword(WriteTimeoutDefault, WriteTimeoutClose, WriteTimeoutRetry)),

		// Numbers.
		"16 bits": into(upTo(1<<16 - 1)),
		"8 bits":  into(upTo(1<<8 - 1)),
		"bytes":   into(readByteCount),
		"count":   into(readCount),
		"limit":   into(readLimit),
		"payload": into(readPayload),
		"percent": into(readPercent),
		"port":    into(readPort),
		// Durations.
		"clock skew": into(readClockSkew),
		"delay":      into(readDelay),
		"duration":   into(readDuration),
		"seconds":    into(notNegative(readSeconds)),
		"timeout":    into(readSeconds), // Validate refuses a negative one
		"threshold":  into(readThreshold),
		// Texts.
		"advertised":  into(readAdvertise),
		"credentials": into(readCredentialsFile),
		"domain":      into(readDomain),
		"min version": into(readMinVersion),
		"name":        into(readName),
		"path":        into(readPath),
		"syslog":      into(readSyslogURL),
		"tag":         into(readTag),
		"trace dest":  into(readTraceDest),
		// Lists of texts.
		"connection types": into(readConnectionTypes),
		"denied":           into(readDenied),
		"responders":       into(readResponders),
		// Public keys.
		"account key":   into(publicKey(nkeys.IsValidPublicAccountKey, "account nkey, which starts with A")),
		"account keys":  into(readAccountKeys),
		"issuer":        into(publicKey(nkeys.IsValidPublicAccountKey, "account nkey, which starts with A; a seed stays with the service")),
		"operator keys": into(readOperatorKeys),
		"user key":      into(publicKey(nkeys.IsValidPublicUserKey, "user nkey, which starts with U; a seed stays with the client")),
		"xkey":          into(publicKey(nkeys.IsValidPublicCurveKey, "xkey, which starts with X; a seed stays with the service")),
		// Other types.
		"outgoing tls":     into(readTLS(tlsOutgoing)),
		"server tls":       into(readTLS(tlsForServers)),
		"closes":           into(readCloses),
		"latency sampling": into(readLatencySampling),
		"trace sampling":   into(readTraceSampling),
	}
	maps.Copy(readers, blockReaders())
	maps.Copy(readers, backupReaders())
}

// blockReaders read blocks without defaults of their own.
func blockReaders() map[any]reader {
	return map[any]reader{
		reflect.TypeFor[AccountLimits]():     blockOf(func() schema[AccountLimits] { return schemaOf[AccountLimits](blockAccountLimits, nil) }),
		reflect.TypeFor[BatchLimits]():       blockOf(func() schema[BatchLimits] { return schemaOf[BatchLimits](blockBatchLimits, nil) }),
		reflect.TypeFor[JetStreamLimits]():   blockOf(func() schema[JetStreamLimits] { return schemaOf[JetStreamLimits](blockJetStreamLimits, nil) }),
		reflect.TypeFor[Cluster]():           blockOf(clusterSchema),
		reflect.TypeFor[Gateway]():           blockOf(gatewaySchema),
		reflect.TypeFor[WebSocket]():         blockOf(websocketSchema),
		reflect.TypeFor[MQTT]():              blockOf(mqttSchema),
		reflect.TypeFor[LeafNodes]():         blockOf(leafSchema),
		reflect.TypeFor[LeafAuthorization](): blockOf(leafAuthSchema),
		"route login":                        blockOf(routeAuthSchema),
		"gateway login":                      blockOf(gatewayAuthSchema),
		"login":                              blockOf(func() schema[Authorization] { return singleUserSchema(blockListenerAuthorization, "token") }),
	}
}

// publicKey returns a reader for a public key. The argument what names the key in error messages.
func publicKey(valid func(string) bool, what syntax.Description) func(*decoder, *field) (string, bool) {
	return func(d *decoder, f *field) (string, bool) {
		key, ok := readString(d, f)
		if ok && isPostQuantum(key) {
			d.fault(f, postQuantum)
			return "", false
		}
		if ok && !valid(key) {
			d.fault(f, "must be a public %s", what)
			return "", false
		}
		return key, ok
	}
}
