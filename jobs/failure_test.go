package jobs

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// told is what an answer tells the server about a job.
type told struct {
	Verb, Reason string
	Delay        time.Duration
	Count        bool // the attempt counts
}

func toldBy(t testing.TB, answer []byte) told {
	t.Helper()
	verb, rest, _ := strings.Cut(string(answer), " ")
	if verb != "-NAK" {
		return told{Verb: verb, Reason: rest, Count: true}
	}
	nak := told{Verb: verb, Count: true}
	check(t, json.Unmarshal([]byte(rest), &nak))
	return nak
}

func TestVerdictsAndTheirAnswers(t *testing.T) {
	type row struct {
		Name, Error, Answer string
		Attempt, Attempts   int
		Asks, Delay         millis
		Waits               []millis
		End                 End
	}
	reason := errors.New(`no "luck"`)
	for _, row := range table[row](t, "verdicts") {
		marked := map[string]error{
			"plain": reason, "permanent": Permanent(reason),
			"retry": RetryAfter(row.Asks.duration(), reason), "put off": PutOff(row.Asks.duration(), reason),
		}[row.Error]
		a := &attempt{number: row.Attempt, options: KindOptions{Attempts: row.Attempts, RetryAfter: durations(row.Waits)}}
		for _, err := range []error{marked, fmt.Errorf("%w", marked)} {
			end, delay := a.judge(err)
			equal(t, row.Name, []any{end, delay}, []any{row.End, row.Delay.duration()})
			equal(t, row.Name, toldBy(t, a.failed(err)), told{row.Answer, reason.Error(), row.Delay.duration(), row.End != EndPutOff})
			equal(t, row.Name+" keeps its cause", errors.Is(err, reason), true)
		}
	}
}

func TestOddFailures(t *testing.T) {
	for name, row := range map[string]struct {
		err  error
		want told
	}{
		"no reason":           {Permanent(nil), told{"+TERM", "the handler gave no reason", 0, true}},
		"a retry at once":     {RetryAfter(0, errors.New("x")), told{"-NAK", "x", 1, true}},
		"a nil pointer":       {(*refusal)(nil), told{"-NAK", "<nil>", 0, true}},
		"a character too far": {errors.New("x" + strings.Repeat("ö", 300)), told{"-NAK", "x" + strings.Repeat("ö", 126) + " ... " + strings.Repeat("ö", 126), 0, true}},
	} {
		equal(t, name, toldBy(t, new(attempt).failed(row.err)), row.want)
	}
}

func TestMisfitDelay(t *testing.T) {
	for _, row := range table[struct{ Age, Delay millis }](t, "misfits") {
		equal(t, "at the age of "+row.Age.duration().String(), misfitDelay(row.Age.duration()), row.Delay.duration())
	}
}

func TestMisfitPause(t *testing.T) {
	for _, row := range table[struct {
		Attempt int
		Pause   millis
	}](t, "misfitPauses") {
		equal(t, fmt.Sprint("after attempt ", row.Attempt), misfitPause(row.Attempt), row.Pause.duration())
	}
}
