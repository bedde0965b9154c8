package replica

import (
	"encoding/json"
	"math"
	"testing"

	"weir/internal/protocol/api"
)

func TestKeptUpTo(t *testing.T) {
	const all = math.MaxInt64
	for config, want := range map[string][2]int64{
		`{"max_msgs":-1,"max_bytes":-1,"max_msgs_per_subject":-1}`: {all, all},

		`{"max_msgs":5,"max_bytes":70}`: {5, 70},
		`{"max_age":86400000000000}`:    {all, all},
		`{"max_age":60000000000}`:       {0, 0},
		`{"max_msgs_per_subject":1}`:    {0, 0},
		`{"allow_rollup_hdrs":true}`:    {0, 0},
		`{"allow_msg_ttl":true}`:        {0, 0},
		`{"retention":"workqueue"}`:     {0, 0},
		`{"retention":"interest"}`:      {0, 0},
	} {
		cfg := api.StreamConfig{Retention: api.LimitsRetention}
		if err := json.Unmarshal([]byte(config), &cfg); err != nil {
			t.Fatal(err)
		}
		if msgs, bytes := keptUpTo(&cfg); [2]int64{msgs, bytes} != want {
			t.Errorf("%s: %d messages and %d bytes, want %d", config, msgs, bytes, want)
		}
	}
}
