package jsapi

import "weir/internal/host/limits"

const MaxScanWait = maxScanWait

// OccupyScanners keeps an account's scanners busy until finish is closed.
func (s *Service) OccupyScanners(account string, finish <-chan struct{}) {
	for range limits.Sizes().Scanners.OfAccount {
		s.scanners.Push(account, func() { <-finish })
	}
}

// WaitingScans returns the number of scans that wait for a scanner.
func (s *Service) WaitingScans() int { return s.scanners.Len() }
