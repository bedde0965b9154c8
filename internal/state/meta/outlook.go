package meta

import "time"

// Settings say when the cluster moves replicas by itself. A time of 0 turns that part off.
type Settings struct {
	ReplaceAfter   time.Duration `json:"replace_offline_after,omitempty"`
	RebalanceAfter time.Duration `json:"rebalance_after,omitempty"`
}

// Outlook tells operators what the cluster is doing by itself, what it will do, and what it cannot
// do. It names servers by their names.
type Outlook struct {
	Settings
	// Differing lists the servers whose Settings are not those of the meta leader.
	Differing []string        `json:"differing,omitempty"`
	Holds     []Hold          `json:"holds,omitempty"`
	Offline   []OfflineServer `json:"offline,omitempty"`
	Moves     []RunningMove   `json:"moves,omitempty"`
	// Queued counts the streams that wait for their turn to leave an absent or excluded server.
	Queued      int        `json:"queued,omitempty"`
	QueuedBytes int64      `json:"queued_bytes,omitempty"`
	Obstacles   []Obstacle `json:"obstacles,omitempty"`
	Forecasts   []Forecast `json:"forecasts,omitempty"`
	// RebalanceIn is the time until an uneven cluster is balanced, or 0 if none is waiting for
	// that.
	RebalanceIn time.Duration `json:"rebalance_in,omitempty"`
}

// OfflineServer is a member that the meta leader has no link to.
type OfflineServer struct {
	Name string `json:"name"`
	// For is how long a majority of the voters has missed the server.
	For time.Duration `json:"for"`
	// ReplacedIn is the time until the server is Absent. It is 0 if the server is Absent or Kept.
	ReplacedIn time.Duration `json:"replaced_in,omitempty"`
	Absent     bool          `json:"absent,omitempty"`
	// Kept says why the server is not replaced however long it stays offline, or is empty.
	Kept     string `json:"kept,omitempty"`
	Replicas int    `json:"replicas"`
	Votes    bool   `json:"votes,omitempty"`
}

// Forecast says what a repair would do with the replicas of an offline server if it began now.
type Forecast struct {
	Server string `json:"server"`
	// Placed counts the replicas that another server would take, and Blocked those that none would.
	Placed  int `json:"placed"`
	Blocked int `json:"blocked"`
}

// RunningMove is an automatic move that has begun. Bytes is the size of its stream.
type RunningMove struct {
	Account string     `json:"account"`
	Stream  string     `json:"stream"`
	From    string     `json:"from"`
	To      string     `json:"to"`
	Reason  MoveReason `json:"reason"`
	Bytes   int64      `json:"bytes"`
}

// Obstacle says why replicas that should leave a server cannot. Account and Stream name one of
// their streams.
type Obstacle struct {
	Server  string     `json:"server"`
	Reason  MoveReason `json:"reason"`
	Streams int        `json:"streams"`
	Account string     `json:"account"`
	Stream  string     `json:"stream"`
	Why     string     `json:"why"`
}
