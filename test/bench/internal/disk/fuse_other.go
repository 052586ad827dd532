//go:build !linux

package disk

import (
	"errors"
	"os/exec"
)

func runWithServer(*exec.Cmd) error { return errors.ErrUnsupported }
