package main

import (
	"os"

	"golang.org/x/sys/windows"
)

func isTerminal(f *os.File) bool {
	return windows.GetConsoleMode(windows.Handle(f.Fd()), new(uint32)) == nil
}
