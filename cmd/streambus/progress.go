package main

import "github.com/streambus/streambus/admin/cli"

// progress starts to report long work on standard error. The result is nil, which shows nothing, with -o json or yaml. Commands don't use it while
// they print records to the same terminal.
func (a *app) progress(unit string, total int64) *cli.Progress {
	if a.forPrograms {
		return nil
	}
	return cli.NewProgress(a.err, unit, total)
}
