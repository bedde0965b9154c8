package jobs

import (
	"encoding/json"
	"testing"
)

func FuzzParseAnswerAgreesWithJSON(f *testing.F) {
	for _, text := range []string{
		`{"stream":"JOBS","seq":18446744073709551615}`, `{"stream":"JOBS","seq":7,"duplicate":true}`,
		`{"stream":"JOBS","domain":"hub","seq":7}`, `{"stream":"a\",\"seq\":1}","seq":7}`,
		`{"stream":"JOBS","seq":0,"error":{"err_code":10071}}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var want answer
		if json.Unmarshal(data, &want) != nil {
			t.Skip("no server sends that")
		}
		got, err := parseAnswer(data)
		check(t, err)
		equal(t, "the answer", got, want)
	})
}
