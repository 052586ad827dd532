//go:build !linux

package child

import (
	"os/exec"
	"syscall"
)

func setParentDeathSignal(*exec.Cmd, syscall.Signal) {}
