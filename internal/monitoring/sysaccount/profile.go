package sysaccount

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/pprof"
	"time"

	"weir/internal/base"
)

// maxCPUProfile bounds the time that a profile of the CPU takes.
const maxCPUProfile = 15 * time.Second

var errStopping = errors.New("the server is being stopped")

// profileRequest is the body of PROFILEZ. Name is the name of a Go profile, or "cpu" together with
// a Duration. Debug selects the format; 0 is the binary format for tools.
type profileRequest struct {
	Name     string        `json:"name"`
	Debug    int           `json:"debug"`
	Duration time.Duration `json:"duration,omitempty"`
}

type profilez struct {
	Profile []byte `json:"profile"`
	Error   string `json:"error,omitempty"`
}

// profilez answers PROFILEZ. It may take seconds, so profiles have a worker of their own.
func (s *Service) profilez(body []byte) (any, error) {
	req, err := options[profileRequest](body)
	if err != nil {
		return nil, err
	}
	var z profilez
	z.Profile, err = s.profile(&req)
	if err != nil {
		z = profilez{Error: err.Error()}
	}
	return dataReply{Server: s.Identity(), Data: z}, nil
}

func (s *Service) profile(req *profileRequest) ([]byte, error) {
	var out bytes.Buffer
	switch req.Name {
	case "":
		return nil, errors.New("profile name not specified")
	case "cpu":
		err := s.profileCPU(req.Duration, &out)
		return out.Bytes(), err
	}
	p := pprof.Lookup(req.Name)
	if p == nil {
		return nil, fmt.Errorf("profile %q not found", req.Name)
	}
	err := p.WriteTo(&out, req.Debug)
	return out.Bytes(), err
}

func (s *Service) profileCPU(d time.Duration, out *bytes.Buffer) error {
	if d <= 0 || d > maxCPUProfile {
		return fmt.Errorf("duration %s should be between 0s and %s", d, maxCPUProfile)
	}
	if err := pprof.StartCPUProfile(out); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	if !base.Sleep(s.cfg.Clock, d, s.quit) {
		return errStopping
	}
	return nil
}
