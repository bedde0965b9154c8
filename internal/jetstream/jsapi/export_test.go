package jsapi

const MaxScanWait = maxScanWait

// OccupyScanners keeps an account's scanners busy until finish is closed.
func (s *Service) OccupyScanners(account string, finish <-chan struct{}) {
	for range scannersOfAccount {
		s.scanners.Push(account, func() { <-finish })
	}
}

// WaitingScans returns the number of scans that wait for a scanner.
func (s *Service) WaitingScans() int { return s.scanners.Len() }
