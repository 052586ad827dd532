package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
	"unsafe"
)

// diskBytes is the size of a sparse disk image.
const diskBytes = 16 << 30

// disk is the mount point of a node's own ext4 file system, on a loop device. A power cut can therefore discard unsynced data.
type disk string

func (d disk) image() string { return string(d) + ".img" }

func (d disk) path(name string) string { return filepath.Join(string(d), name) }

// create makes and mounts an empty file system.
func (d disk) create() error {
	if err := errors.Join(os.Mkdir(string(d), 0o755), os.WriteFile(d.image(), nil, 0o600), os.Truncate(d.image(), diskBytes)); err != nil {
		return err
	}
	if err := runCommands([]string{"mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image()}); err != nil {
		return err
	}
	return d.mount()
}

func (d disk) mount() error {
	return runCommands([]string{"mount", "-o", "loop,noinit_itable", d.image(), string(d)})
}

// unmount retries, because the kernel may release the files of a killed process after its exit.
func (d disk) unmount() error {
	return retry(10*time.Second, func() error { return runCommands([]string{"umount", string(d)}) })
}

func (d disk) remove() error {
	if err := d.unmount(); err != nil {
		return err
	}
	return errors.Join(os.Remove(d.image()), os.Remove(string(d)))
}

func (d disk) sync() error { return runCommands([]string{"sync", "--file-system", string(d)}) }

// losePower shuts the file system down without flushing its data or its journal, and mounts it again. No process may be using it.
// A file that is written just before proves that unsynced data is lost.
func (d disk) losePower() error {
	const ext4Shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	noLogFlush := uint32(2)         // EXT4_GOING_FLAGS_NOLOGFLUSH
	marker := []byte("not synced")
	if err := os.WriteFile(d.path("marker"), marker, 0o600); err != nil {
		return err
	}
	root, err := os.Open(string(d))
	if err != nil {
		return err
	}
	if err := errors.Join(ioctl(root.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&noLogFlush))), root.Close()); err != nil {
		return fmt.Errorf("shut down %s: %w", d, err)
	}
	if err := d.unmount(); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	found, err := os.ReadFile(d.path("marker"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if bytes.Equal(found, marker) {
		return fmt.Errorf("unsynced data on %s survived the power cut", d)
	}
	return nil
}
