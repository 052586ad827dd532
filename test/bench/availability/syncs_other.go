//go:build !linux

package main

import (
	"errors"
	"os/exec"

	"github.com/streambus/streambus/internal/testing/launcher"
)

func (*syncGate) startProcess(*exec.Cmd, string) (*launcher.Process, error) {
	return nil, errors.ErrUnsupported
}
