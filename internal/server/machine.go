package server

import (
	"cmp"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream"
)

// Machine is the environment that a server runs in. A nil field stands for the real machine. Tests
// give a server a network and a disk in memory, and a clock that they can stop.
type Machine struct {
	Network base.Network
	Clock   base.Clock
	// Disk has the store_dir, and BackupsDisk the directory of the backups block. Other files that
	// the configuration names, such as certificates and credentials, are always on the real
	// machine.
	Disk, BackupsDisk vfs.FS
	// AdjustJetStream changes JetStream's settings before it opens its store. The simulation varies
	// settings with it that have no configuration key, such as the size of the Raft log's files.
	AdjustJetStream func(*jetstream.Config)
	// Protocol is announced to other servers in place of base.Protocol. With it, the simulation has
	// them treat this server as an older release.
	Protocol int
}

// withDefaults fills the fields that are nil.
func (m Machine) withDefaults() Machine {
	m.Network, m.Clock = cmp.Or(m.Network, base.SystemNetwork), cmp.Or(m.Clock, base.SystemClock)
	m.Disk, m.BackupsDisk = cmp.Or(m.Disk, vfs.Default), cmp.Or(m.BackupsDisk, vfs.Default)
	m.Protocol = cmp.Or(m.Protocol, base.Protocol)
	if m.AdjustJetStream == nil {
		m.AdjustJetStream = func(*jetstream.Config) {}
	}
	return m
}

// LoggerOn is a logger that carries a Machine. With it, package weirtest places a server of the
// root package, whose public options have no field for that.
type LoggerOn struct {
	base.Logger
	Machine Machine
}
