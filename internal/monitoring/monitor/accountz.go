package monitor

import (
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/config"
	"weir/internal/protocol/api"
)

// Accountz is the list of accounts, or one of them.
type Accountz struct {
	ServerID      string       `json:"server_id"`
	Now           time.Time    `json:"now"`
	SystemAccount string       `json:"system_account,omitempty"`
	Accounts      []string     `json:"accounts,omitempty"`
	Account       *AccountInfo `json:"account_detail,omitempty"`
}

// AccountInfo describes an account.
type AccountInfo struct {
	Name        string    `json:"account_name"`
	LastUpdate  time.Time `json:"update_time"`
	IsSystem    bool      `json:"is_system,omitempty"`
	Expired     bool      `json:"expired"`
	Complete    bool      `json:"complete"`
	JetStream   bool      `json:"jetstream_enabled"`
	LeafCount   int       `json:"leafnode_connections"`
	ClientCount int       `json:"client_connections"`
	SubCount    uint32    `json:"subscriptions"`
	// Mappings is keyed by the subject that is mapped.
	Mappings map[string][]config.Destination `json:"mappings,omitempty"`
	Exports  []Export                        `json:"exports,omitempty"`
	Imports  []Import                        `json:"imports,omitempty"`
	NameTag  string                          `json:"name_tag,omitempty"`
	Tags     []string                        `json:"tags,omitempty"`
	Sublist  SubscriptionStats               `json:"sublist_stats"`
	// The remaining fields are set only in operator mode.
	JWT       string             `json:"jwt,omitempty"`
	IssuerKey string             `json:"issuer_key,omitempty"`
	Claims    *jwt.AccountClaims `json:"decoded_jwt,omitempty"`
	Issues    []ClaimsIssue      `json:"validation_result_jwt,omitempty"`
}

// AccountzOptions name one account, or none.
type AccountzOptions struct {
	Account string `json:"account" query:"acc"`
}

// Accountz is the document of /accountz.
func (m *Monitor) Accountz(opts AccountzOptions) (*Accountz, error) {
	z := &Accountz{ServerID: m.source().ServerID, Now: m.now()}
	system, names := m.source().Accounts()
	z.SystemAccount = system
	if opts.Account == "" {
		z.Accounts = names
		return z, nil
	}
	z.Account = m.source().Account(opts.Account)
	if z.Account == nil {
		return nil, complaint("Account " + opts.Account + " does not exist")
	}
	return z, nil
}

// AccstatzOptions select accounts; an empty list selects all. Accounts without connections are left
// out unless IncludeUnused is set.
type AccstatzOptions struct {
	Accounts      []string `json:"accounts"`
	IncludeUnused bool     `json:"include_unused" query:"unused"`
	// Led exists only in Weir, as in JszOptions. It adds, for each account, a summary of the
	// streams that this server leads.
	Led bool `json:"led,omitempty"`
	// Limits exists only in Weir, too. It adds the limits of each account, and makes a server
	// answer even if it knows none of the accounts.
	Limits bool `json:"limits,omitempty" query:"limits"`
}

// Accstatz is the counts of accounts.
type Accstatz struct {
	ServerID string         `json:"server_id"`
	Now      time.Time      `json:"now"`
	Accounts []*AccountStat `json:"account_statz"`
}

// AccountStat is the counts of one account.
type AccountStat struct {
	Account       string         `json:"acc"`
	Name          string         `json:"name"`
	Conns         int            `json:"conns"`
	Consoles      int            `json:"console_conns,omitempty"` // how many of Conns are logins of the web console
	LeafNodes     int            `json:"leafnodes"`
	TotalConns    int            `json:"total_conns"`
	NumSubs       uint32         `json:"num_subscriptions"`
	Sent          AccountData    `json:"sent"`
	Received      AccountData    `json:"received"`
	SlowConsumers int64          `json:"slow_consumers"`
	Led           *LedStreams    `json:"led,omitempty"`
	Limits        *AccountLimits `json:"limits,omitempty"`
}

// AccountLimits are the limits of an account in the whole cluster. -1 means no limit.
type AccountLimits struct {
	MaxConnections   int `json:"max_connections"`
	MaxLeafNodes     int `json:"max_leafnodes"`
	MaxSubscriptions int `json:"max_subscriptions"` // of one connection
	MaxPayload       int `json:"max_payload"`
	// JetStream has the limits by tier, such as R3. The key is empty for an account without tiers.
	JetStream map[string]api.AccountLimits `json:"jetstream,omitempty"`
}

// AccountData counts messages in one direction, with the part that went over
// other servers.
type AccountData struct {
	DataStats
	Gateways DataStats `json:"gateways"`
	Routes   DataStats `json:"routes"`
	Leafs    DataStats `json:"leafs"`
}

// DataStats counts messages and their bytes.
type DataStats struct {
	Msgs  int64 `json:"msgs"`
	Bytes int64 `json:"bytes"`
}

// Accstatz is the document of /accstatz.
func (m *Monitor) Accstatz(opts AccstatzOptions) *Accstatz {
	wanted := map[string]bool{}
	for _, name := range opts.Accounts {
		wanted[name] = true
	}
	z := &Accstatz{ServerID: m.source().ServerID, Now: m.now(), Accounts: []*AccountStat{}}
	for _, a := range m.source().AccountStats() {
		used := a.Conns > 0 || a.LeafNodes > 0
		if (used || opts.IncludeUnused) && (len(wanted) == 0 || wanted[a.Account]) {
			if opts.Limits {
				a.Limits = m.source().AccountLimits(a.Account)
			}
			if opts.Led {
				a.Led = m.source().LedStreams(a.Account)
			}
			z.Accounts = append(z.Accounts, a)
		}
	}
	return z
}

// Export is a stream or service that an account offers to other accounts.
type Export struct {
	Subject string `json:"subject"`
	Type    string `json:"type"` // "stream" or "service"
	// ResponseType is Singleton, Streamed or Chunked. It is set only for a service.
	ResponseType     string   `json:"response_type,omitempty"`
	ApprovedAccounts []string `json:"approved_accounts,omitempty"`
}

// Import is a stream or service that an account imports from another account.
type Import struct {
	Subject      string `json:"subject"`
	Account      string `json:"account"`
	To           string `json:"to,omitempty"` // set only for a service
	LocalSubject string `json:"local_subject"`
	Type         string `json:"type"` // as in Export
	Invalid      bool   `json:"invalid"`
	Share        bool   `json:"share"`
	Tracking     bool   `json:"tracking"`
}

// VarzOperators lists the operators that the server trusts in operator mode.
type VarzOperators struct {
	OperatorJWTs       []string              `json:"trusted_operators_jwt,omitempty"`
	OperatorClaims     []*jwt.OperatorClaims `json:"trusted_operators_claim,omitempty"`
	PinnedAccountFails uint64                `json:"pinned_account_fails,omitempty"`
}

// ClaimsIssue is something that is wrong with an account's claims, or should be changed.
type ClaimsIssue struct {
	Description string `json:"description"`
	Blocking    bool   `json:"blocking"`
	TimeCheck   bool   `json:"time_check"` // the issue depends on the current time
}
