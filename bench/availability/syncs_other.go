//go:build !linux

package main

import (
	"errors"
	"os/exec"
)

func (*syncGate) startProcess(*exec.Cmd, string) (*process, error) { return nil, errors.ErrUnsupported }
