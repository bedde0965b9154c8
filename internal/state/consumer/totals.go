package consumer

// Totals counts the jobs that a consumer has finished. Only a consumer with options for jobs
// counts, and only with Consumer.CountsJobs.
type Totals struct {
	Done uint64 // were acknowledged
	Dead uint64 // were given up or terminated. A job that is sent back can count again
}

// addTo counts a job in one of the consumer's totals.
func (a *opApplier) addTo(total *uint64) {
	if a.CountsJobs && a.Options.HasJobs() {
		*total++
	}
}
