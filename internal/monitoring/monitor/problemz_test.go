package monitor

import (
	"testing"

	"weir/internal/monitoring/problems"
)

func TestPlannedPaceIsNoHealthError(t *testing.T) {
	errors := flowErrors([]problems.Problem{
		{Kind: problems.BacklogGrows, Severity: problems.Warning, Subject: problems.Subject{Consumer: "paced"}},
		{Kind: problems.MessagesLate, Severity: problems.Critical, Subject: problems.Subject{Consumer: "slow"}},
	})
	if len(errors) != 1 || errors[0].Consumer != "slow" {
		t.Errorf("%+v, want only the slow consumer", errors)
	}
}
