package objstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
)

// dirPageSize is small, because each object costs a system call, which is wasted if the caller abandons the listing.
const dirPageSize = 100

// list walks the tree depth first, from the directory of the prefix. It reads each directory once per listing: cursor.unread has the sorted
// names that remain of each directory that the walk has entered, the innermost last. The name of a directory ends with a slash.
func (d *dirStore) list(ctx context.Context, at cursor) (page, error) {
	unread := slices.Clone(at.unread)
	if unread == nil {
		d.revalidate(at.prefix)
		unread = [][]string{{at.prefix[:strings.LastIndexByte(at.prefix, '/')+1]}}
	}
	var p page
	for len(unread) > 0 && len(p.objects) < dirPageSize {
		if ctx.Err() != nil {
			return page{}, transportError(context.Cause(ctx))
		}
		innermost := len(unread) - 1
		name := unread[innermost][0]
		unread[innermost] = unread[innermost][1:]
		if len(unread[innermost]) == 0 {
			unread = unread[:innermost]
		}
		var err error
		if name == "" || strings.HasSuffix(name, "/") {
			var names []string
			names, err = d.readDir(name, at)
			if len(names) > 0 {
				unread = append(unread, names)
			}
		} else {
			var info fs.FileInfo
			info, err = os.Stat(d.path(name))
			if err == nil && !info.IsDir() {
				p.objects = append(p.objects, Object{Name: name, Size: info.Size(), Modified: info.ModTime()})
			}
		}
		if err != nil && !isMissing(err) {
			return page{}, dirError(err)
		}
	}
	// The walk skips what is removed meanwhile. If the root has gone, the page is incomplete.
	if err := d.checkRoot(); err != nil {
		return page{}, err
	}
	if len(unread) > 0 {
		at.unread = unread
		p.next = &at
	}
	return p, nil
}

// readDir returns the sorted names in a directory that belong to the listing, or may contain names that do.
func (d *dirStore) readDir(dir string, at cursor) ([]string, error) {
	f, err := os.OpenFile(d.path(dir), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(-1)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		name := dir + e.Name()
		if e.IsDir() {
			name += "/"
		}
		isAfter := name > at.after || e.IsDir() && strings.HasPrefix(at.after, name)
		if isAfter && e.Name()[0] != '.' && strings.HasPrefix(name, at.prefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names) // a/b stands behind a-b
	return names, nil
}

// isMissing reports whether a path names nothing, also because one of its parents is a file.
func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
