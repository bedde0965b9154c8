package config

import (
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// optionsPage is the page of the manual that describes all keys.
const optionsPage = "../../docs/reference/options.md"

// TestDocumented compares the page of options with the keys of the blocks that Weir reads. A
// handled key must appear in its block's section or under "Accepted without effect", and any other
// key under "Refused". No row may describe a key that Weir does not read.
func TestDocumented(t *testing.T) {
	text, err := os.ReadFile(optionsPage)
	if err != nil {
		t.Fatal(err)
	}
	doc := sectionsOf(string(text))
	for _, b := range documentedBlocks() {
		named := map[string]bool{}
		for _, title := range append(b.sections, "Accepted without effect") {
			if doc[title] == nil {
				t.Fatalf("no section %q", title)
			}
			doc[title].names(named)
		}
		refused := map[string]bool{}
		doc["Refused"].names(refused)
		for _, key := range canonicalNames[b.name] {
			switch handled := slices.Contains(b.handled, key); {
			case handled && !named[key]:
				t.Errorf("block %s: %q is read and not in %q", b.name, key, b.sections)
			case !handled && !refused[key]:
				t.Errorf("block %s: %q is refused and not in the table that says so", b.name, key)
			}
		}
	}
	doc.checkRows(t)
}

const otherNamesPage = "../../docs/developers/rare-cases/configuration.md"

var updateManual = flag.Bool("update", false, "write the other names of keys into "+otherNamesPage)

// The last table of the page lists the aliases of the keys. Run this test with -update to rewrite
// the table after a change.
func TestOtherNamesAreDocumented(t *testing.T) {
	text, err := os.ReadFile(otherNamesPage)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(strings.NewReader(optionsCSV)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	const head = "| block | keys, with their other names |\n|---|---|\n"
	before, _, found := strings.Cut(string(text), head)
	if !found {
		t.Fatal("the page has no table of other names")
	}
	var blocks []string
	keys := map[string][]string{}
	for _, row := range rows[1:] {
		block, key, others := row[0], row[1], strings.Fields(row[2])
		if len(others) == 0 {
			continue
		}
		if keys[block] == nil {
			blocks = append(blocks, block)
		}
		keys[block] = append(keys[block], fmt.Sprintf("`%s` (`%s`)", key, strings.Join(others, "`, `")))
	}
	want := before + head
	for _, block := range blocks {
		want += fmt.Sprintf("| `%s` | %s |\n", strings.ReplaceAll(block, "|", `\|`), strings.Join(keys[block], ", "))
	}
	if *updateManual {
		err = os.WriteFile(otherNamesPage, []byte(want), 0o644)
	} else if string(text) != want {
		t.Errorf("%s differs from options.csv: run go test ./internal/config -run TestOtherNamesAreDocumented -update", otherNamesPage)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// configText and outputText distinguish configurations from the output of commands and logs.
var (
	configText = regexp.MustCompile(`\A\n(#.*\n)*[a-z_]+( *\{|: )`)
	outputText = regexp.MustCompile(`\A\n(weir|nats): `)
	variable   = regexp.MustCompile(`\$([A-Z_]+)`)
	// ofReader matches the errors about parts that an example leaves to its reader: files, keys and
	// the rest of the configuration.
	ofReader = regexp.MustCompile(`no such file|cannot find the (file|path)|(File|Path) not found|…|cannot find local account|requires JetStream to be enabled|only Windows has|certificate store`)
)

// The configurations in the manual must parse, because users copy them.
func TestConfigurationsOfTheManual(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	reference, err := filepath.Glob("../../docs/reference/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages = append(pages, reference...)
	found := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, config := range fenced(string(text)) {
			if !configText.MatchString(config) || outputText.MatchString(config) {
				continue
			}
			found++
			for _, v := range variable.FindAllStringSubmatch(config, -1) {
				t.Setenv(v[1], "secret")
			}
			_, err := Parse(config, filepath.Base(page))
			var faults Errors
			errors.As(err, &faults)
			for _, fault := range faults {
				if !ofReader.MatchString(fault.String()) {
					t.Errorf("%v\nin%s", fault, config)
				}
			}
		}
	}
	if found < 20 {
		t.Errorf("only %d configurations found", found)
	}
}

// documentedBlock is a block of options.csv, the keys of it that are read, and the sections that
// describe them.
type documentedBlock struct {
	name     string
	handled  []string
	sections []string
}

func documentedBlocks() []documentedBlock {
	const users, accounts, shared, revoked, windows = "Users", "Accounts", "Exports and imports", "Revoked certificates", "Windows certificate store"
	return []documentedBlock{
		{blockTop, keysOf(topSchema()), []string{"Server", "Limits", "Logging", "TLS", revoked, windows, "Proxies", users, accounts, "Subject mappings", "Operator mode", "Cluster", "JetStream", "Backups", "WebSocket", "MQTT", "Gateways", "Leaf nodes"}},
		{blockConsole, keysOf(schemaOf[Console](blockConsole, nil)), []string{"Server"}},
		{blockBackups, keysOf(backupsSchema()), []string{"Backups"}},
		{blockGateway, keysOf(gatewaySchema()), []string{"Gateways"}},
		{blockGatewayRemote, keysOf(gatewayRemoteSchema()), []string{"Gateways"}},
		{blockLeafNodes, keysOf(leafSchema()), []string{"Leaf nodes"}},
		{blockLeafAuth, keysOf(leafAuthSchema()), []string{"Leaf nodes"}},
		{blockLeafRemotes, keysOf(leafRemoteSchema()), []string{"Remotes"}},
		{blockLeafProxy, keysOf(leafProxySchema()), []string{"Remotes"}},
		{blockWebSocket, keysOf(websocketSchema()), []string{"WebSocket"}},
		{blockMQTT, keysOf(mqttSchema()), []string{"MQTT"}},
		{blockTLS, keysOf(tlsSchema()), []string{"TLS", revoked, windows}},
		{blockOCSP, keysOf(ocspSchema()), []string{revoked}},
		{blockOCSPPeer, keysOf(schemaOf[OCSPPeer](blockOCSPPeer, nil)), []string{revoked}},
		{blockOCSPCache, keysOf(ocspCacheSchema()), []string{revoked}},
		{blockAuthorization, keysOf(authorizationSchema()), []string{users, "Proxies"}},
		{blockCallout, keysOf(schemaOf[AuthCallout](blockCallout, nil)), []string{"Auth callout"}},
		{blockUser, keysOf(schemaOf[User](blockUser, nil)), []string{users, "Proxies"}},
		{blockPermissions, keysOf(permissionsSchema()), []string{users}},
		{blockAccount, keysOf(accountSchema()), []string{accounts, shared, "Subject mappings"}},
		{blockAccountLimits, keysOf(schemaOf[AccountLimits](blockAccountLimits, nil)), []string{accounts}},
		{blockAccountJetStream, keysOf(accountJetStreamSchema()), []string{accounts}},
		{blockExports, keysOf(exportSchema()), []string{shared}},
		{blockImports, keysOf(importSchema()), []string{shared}},
		{blockResolver, keysOf(resolverSchema()), []string{"Operator mode"}},
		{blockMappings, keysOf(schemaOf[Destination](blockMappings, nil)), []string{"Subject mappings"}},
		{blockCluster, keysOf(clusterSchema()), []string{"Cluster"}},
		{blockJetStream, keysOf(jetStreamSchema()), []string{"JetStream"}},
		{blockJetStreamLimits, keysOf(schemaOf[JetStreamLimits](blockJetStreamLimits, nil)), []string{"JetStream"}},
		{blockBatchLimits, keysOf(schemaOf[BatchLimits](blockBatchLimits, nil)), []string{"JetStream"}},
	}
}

// document holds the sections of a Markdown text by their titles.
type document map[string]*section

// section holds the text below a title, and the first cell of each row of its tables whose header
// begins with "key".
type section struct {
	text string
	rows []string
}

func sectionsOf(text string) document {
	doc := document{}
	title, ofKeys := "", false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") {
			title = strings.TrimLeft(line, "# ")
			doc[title] = &section{}
			continue
		}
		s := doc[title]
		s.text += line + "\n"
		cells := strings.Split(line, "|")
		if len(cells) < 3 {
			ofKeys = false
			continue
		}
		switch first := strings.TrimSpace(cells[1]); {
		case first == "key" || strings.HasPrefix(first, "key of "):
			ofKeys = true
		case ofKeys && !strings.HasPrefix(first, "-"):
			s.rows = append(s.rows, first)
		}
	}
	return doc
}

var (
	codeSpan = regexp.MustCompile("`[^`\n]+`")
	keyName  = regexp.MustCompile(`[a-z_0-9]+`)
)

// names adds the words in the section's code spans and code blocks to the set to.
func (s *section) names(to map[string]bool) {
	for _, code := range append(codeSpan.FindAllString(s.text, -1), fenced(s.text)...) {
		for _, word := range keyName.FindAllString(code, -1) {
			to[word] = true
		}
	}
}

// fenced returns the fenced code blocks of a Markdown text.
func fenced(text string) []string {
	var examples []string
	for i, part := range strings.Split(text, "```") {
		if i%2 == 1 {
			examples = append(examples, part)
		}
	}
	return examples
}

// checkRows looks for rows about keys that no block reads.
func (doc document) checkRows(t *testing.T) {
	t.Helper()
	read := map[string]bool{}
	for flag := range flagDefaults {
		read[flag] = true
	}
	for _, b := range documentedBlocks() {
		for _, key := range b.handled {
			read[key] = true
		}
	}
	rows := 0
	for title, s := range doc {
		for _, row := range s.rows {
			rows++
			for _, code := range codeSpan.FindAllString(row, -1) {
				path := strings.Split(strings.Trim(code, "`"), ".")
				if key := path[len(path)-1]; !read[key] {
					t.Errorf("section %q has a row on %q, which is not read", title, key)
				}
			}
		}
	}
	if rows < 50 {
		t.Errorf("only %d rows of keys found", rows)
	}
}
