//go:build !linux

package disk

import (
	"errors"
	"os/exec"
)

func runWithServer(*exec.Cmd, int) error { return errors.ErrUnsupported }
