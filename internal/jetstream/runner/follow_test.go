package runner

import "weir/internal/base"

// The fakes have no other nodes. Package endtoend tests how consumers follow their workers.

func (*world) ListenerNode(string, string) base.NodeID     { return 0 }
func (*benchNode) ListenerNode(string, string) base.NodeID { return 0 }
func (*world) Drawn(*Runner)                               {}
func (*benchNode) Drawn(*Runner)                           {}
