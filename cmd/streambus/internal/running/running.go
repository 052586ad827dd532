// Package running records which processes of a user are StreamBus servers, so that kafka-server-stop signals those and no others.
//
// A server holds an fcntl lock on a file in a private directory. The kernel names the holder of that lock and releases it when the
// process ends. A stale file or a reused process ID therefore never identifies a server, and command lines are never searched.
package running

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// Server is a registered process.
type Server struct {
	PID    int      `json:"pid"`
	NodeID int      `json:"nodeId"`
	Roles  []string `json:"roles"`

	file string
}

// Dir is the directory of the current user's servers.
func Dir() string { return filepath.Join(os.TempDir(), fmt.Sprint("streambus-servers-", os.Geteuid())) }

// checkPrivate rejects a directory that another user could have created or filled.
func checkPrivate(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() || info.Mode().Perm()&0o022 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return fmt.Errorf("%s must be a directory that this user owns and that no other user can write to", dir)
	}
	return nil
}

// Register records this process as a server until it calls unregister or ends. The process must not call List, because closing any
// descriptor of a file releases its fcntl locks.
func Register(dir string, nodeID int, roles []string) (unregister func(), err error) {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	if err := checkPrivate(dir); err != nil {
		return nil, err
	}
	parent, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	_ = syscall.Flock(int(parent.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) // asks systemd-tmpfiles to spare the directory
	f, err := os.CreateTemp(dir, "server-")
	if err != nil {
		return nil, errors.Join(err, parent.Close())
	}
	unregister = func() { _ = errors.Join(os.Remove(f.Name()), f.Close(), parent.Close()) } // List ignores a file without a lock
	// The lock comes last, so that List never reads an incomplete file.
	if err = json.NewEncoder(f).Encode(Server{PID: os.Getpid(), NodeID: nodeID, Roles: roles}); err == nil {
		err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	}
	if err != nil {
		unregister()
		return nil, err
	}
	return unregister, nil
}

// List returns the servers that are running.
func List(dir string) ([]Server, error) {
	if err := checkPrivate(dir); errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var servers []Server
	for _, entry := range entries {
		if !entry.Type().IsRegular() {
			continue
		}
		s, err := identify(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		if s != nil {
			servers = append(servers, *s)
		}
	}
	return servers, nil
}

// identify returns nil unless the process that the file names holds its lock.
func identify(file string) (*Server, error) {
	f, err := os.Open(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock); err != nil {
		return nil, fmt.Errorf("test the lock of %s: %w", file, err)
	}
	// The ID is not positive for a holder in another PID namespace. kill(2) would read such a value as a group of processes.
	if lock.Type == syscall.F_UNLCK || lock.Pid <= 0 {
		return nil, nil
	}
	s := &Server{file: file}
	if json.NewDecoder(io.LimitReader(f, 1<<10)).Decode(s) != nil || s.PID != int(lock.Pid) {
		return nil, nil
	}
	return s, nil
}

// Signal sends a signal to a server that List returned. The error is os.ErrProcessDone if the server has ended since.
func (s Server) Signal(signal os.Signal) error {
	process, err := os.FindProcess(s.PID) // on Linux a handle, which a later process with this ID does not inherit
	if err != nil {
		return err
	}
	defer func() { _ = process.Release() }()
	switch current, err := identify(s.file); {
	case err != nil:
		return err
	case current == nil || current.PID != s.PID:
		return os.ErrProcessDone
	}
	return process.Signal(signal)
}
