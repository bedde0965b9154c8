package config

import (
	"crypto/x509"
	"net"
	"net/url"
	"path"
	"reflect"
	"regexp"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config/syntax"
)

// Backups says where all streams are saved, how often, and for how long.
type Backups struct {
	// To is "s3://bucket/folder" or a directory. If it is empty, there are no backups.
	To string `read:"backup place"`
	// Endpoint is the URL of an S3 service other than AWS.
	Endpoint string `read:"endpoint"`
	Region   string
	// BucketInHost puts the bucket's name at the start of the host name, as some services demand.
	BucketInHost bool
	// AccessKey and SecretKey are for S3, unless Credentials is CredentialsInstance.
	AccessKey, SecretKey string
	SessionToken         string // needed with temporary keys
	Credentials          string `read:"credentials source"`
	// CAs are the certificates in CAFile, which verify the service's certificate. Without a CAFile,
	// the system's authorities are used.
	CAFile string
	CAs    []*x509.Certificate `key:"ca_file"`

	Every time.Duration `read:"period"`
	Keep  time.Duration `read:"period"` // how far back any backup can be restored
	// Key encrypts the backups, and must be the same on all servers. If it is empty, backups are
	// not encrypted.
	Key string
	// ReadOnly lets the servers restore from the bucket, but not write to it.
	ReadOnly bool
}

// CredentialsInstance logs in to S3 with the machine's role in its cloud. Only with this setting is
// the cloud's metadata address contacted.
const CredentialsInstance = "instance"

const schemeS3 = "s3://"

func defaultBackups() Backups { return Backups{Every: 10 * time.Minute, Keep: 7 * 24 * time.Hour} }

// Enabled says whether streams are saved.
func (b *Backups) Enabled() bool { return b.To != "" }

// Equal reports whether two blocks mean the same.
func (b *Backups) Equal(other *Backups) bool { return same(reflect.ValueOf(b), reflect.ValueOf(other)) }

// S3 returns the bucket and the folder in it, without slashes at its ends. The bucket is empty if
// To is a directory.
func (b *Backups) S3() (bucket, folder string) {
	place, isS3 := strings.CutPrefix(b.To, schemeS3)
	if !isS3 {
		return "", ""
	}
	bucket, folder, _ = strings.Cut(place, "/")
	return bucket, strings.Trim(folder, "/")
}

func backupsSchema() schema[Backups] {
	return schemaOf(blockBackups, map[string]handler[Backups]{
		"ca_file": func(d *decoder, f *field, b *Backups) { decodeCAs(d, f, &b.CAFile, &b.CAs) },
		"key":     put(readKey, func(b *Backups) *string { return &b.Key }),
	})
}

// backupReaders returns the readers for the values of the backups block.
func backupReaders() map[any]reader {
	return map[any]reader{
		reflect.TypeFor[Backups](): blockOf(backupsSchema),
		"backup place":             into(readBackupPlace),
		"credentials source":       into(readCredentialsSource),
		"endpoint":                 into(readEndpoint),
		"period":                   into(readPeriod),
	}
}

// readBackupPlace reads s3://bucket/folder or a directory.
func readBackupPlace(d *decoder, f *field) (string, bool) {
	to, ok := readString(d, f)
	if !ok {
		return "", false
	}
	bucket, folder := (&Backups{To: to}).S3()
	switch {
	case to == "":
		d.fault(f, "must be s3://bucket/folder or a directory; leave out the block to have no backups")
	case !strings.HasPrefix(to, schemeS3) && strings.Contains(to, "://"):
		d.fault(f, "must be s3://bucket/folder or a directory, which %q is not; endpoint is for the URL of a service", to)
	case !strings.HasPrefix(to, schemeS3):
		return to, true
	case !bucketName.MatchString(bucket):
		d.fault(f, "must be s3://bucket/folder, and a bucket's name has 3 to 63 small letters, digits, dots and hyphens")
	case folder != "" && path.Clean("/"+folder) != "/"+folder:
		d.fault(f, "must have a folder without empty parts and dots")
	default:
		return to, true
	}
	return "", false
}

var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// readEndpoint reads the URL of an S3 service.
func readEndpoint(d *decoder, f *field) (string, bool) {
	text, ok := readString(d, f)
	u, err := url.Parse(text)
	if ok && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "") {
		d.fault(f, "must be https://host or https://host:port; the bucket belongs to \"to\"")
		return "", false
	}
	return text, ok
}

func readCredentialsSource(d *decoder, f *field) (string, bool) {
	source, ok := readString(d, f)
	if ok && source != CredentialsInstance {
		d.fault(f, "can only be instance; otherwise use access_key and secret_key")
		return "", false
	}
	return source, ok
}

// readPeriod reads a duration, also without quotes: this block has no sizes with which it could be
// confused.
func readPeriod(d *decoder, f *field) (time.Duration, bool) {
	period, err := base.ParseDuration(f.Value.Text)
	if kind := f.Value.Kind; err != nil || period <= 0 || kind != syntax.KindString && kind != syntax.KindInt {
		d.fault(f, "must be a duration such as 10m or 7d, not %s", syntax.Describe(f.Value))
		return 0, false
	}
	return period, true
}

func (v *validator) backups() {
	b := &v.cfg.Backups
	fault := func(keys, format string, args ...any) { v.faultf(blockBackups, keys, format, args...) }
	bucket, _ := b.S3()
	hasKeys := b.AccessKey != "" && b.SecretKey != ""
	switch {
	case !b.Enabled():
		if _, ok := v.cfg.keyPos[blockTop+" backups"]; ok {
			v.faultf(blockTop, "backups", "backups need \"to\": s3://bucket/folder or a directory")
		}
		return
	case bucket == "":
		if b.Endpoint+b.Region+b.AccessKey+b.SecretKey+b.SessionToken+b.Credentials+b.CAFile != "" || b.BucketInHost {
			fault("endpoint region access_key secret_key session_token credentials ca_file bucket_in_host", "backups into a directory need no service: leave this out, or begin \"to\" with s3://")
		}
	case b.Credentials == "" && !hasKeys:
		fault("to", "backups to S3 need access_key and secret_key, or credentials: instance")
	case b.Credentials != "" && b.AccessKey+b.SecretKey+b.SessionToken != "":
		fault("credentials", "backups have both credentials: instance and keys")
	case b.Region == "" && b.Endpoint == "":
		fault("to", "backups to AWS need the region of the bucket; for other services set endpoint")
	}
	if b.Keep < b.Every {
		fault("keep every", "keep (%s) must not be less than every (%s)", b.Keep, b.Every)
	}
	if b.Key == "" && !b.ReadOnly && v.cfg.JetStream.Encryption.Key != "" {
		fault("to", "the store is encrypted (jetstream.key), so its backups must be, too: set key in backups, with the same value on all servers")
	}
}

// backupAdvice adds the warnings about backups.
func (c *Config) backupAdvice(warnings *Errors) {
	b := &c.Backups
	if !b.Enabled() {
		return
	}
	if !c.JetStream.Enabled {
		warnings.Addf(c.keyPos[blockTop+" backups"], "backups have no effect without jetstream")
	}
	if u, err := url.Parse(b.Endpoint); err == nil && u.Scheme == "http" && b.Key == "" && !isLoopback(u.Hostname()) {
		warnings.Addf(c.keyPos[blockBackups+" endpoint"], "backups cross the network unencrypted: use https, or set key")
	}
	// These are warnings, because a server that refused the key could not read its backups.
	if b.Key != "" && len(b.Key) < minBackupKey {
		warnings.Addf(c.keyPos[blockBackups+" key"], "the key of backups is short enough to guess: use 32 random bytes or more. "+
			"A word such as null is a key, too; leave the key out to have plain backups")
	}
	if b.Region != "" && !regionName.MatchString(b.Region) {
		warnings.Addf(c.keyPos[blockBackups+" region"], "the region of backups must be a code such as eu-central-1, not %q", b.Region)
	}
}

// minBackupKey is the length below which a key gets a warning.
const minBackupKey = 12

var regionName = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// isLoopback reports whether a host is this machine.
func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
