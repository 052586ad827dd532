// Command apicheck fails if the exported Go API of a module is incompatible with a baseline, by the rules of golang.org/x/exp/apidiff,
// or has additions that a file does not list.
// The baseline is a committed archive of the release's declarations, so the check also works in a shallow clone or a source archive.
// `make api-check` runs it, and `make api-baseline` writes the baseline of a release.
package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
)

func main() {
	write := flag.Bool("write", false, "write the baseline instead of checking against it")
	flag.Parse()
	var err error
	switch {
	case *write && flag.NArg() == 2:
		err = writeBaseline(flag.Arg(0), flag.Arg(1))
	case !*write && flag.NArg() == 3:
		err = check(flag.Arg(0), flag.Arg(1), flag.Arg(2))
	default:
		fmt.Fprintln(os.Stderr, "usage: apicheck BASELINE ADDITIONS MODULE_DIR | apicheck -write BASELINE MODULE_DIR")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

func check(baseline, additions, dir string) error {
	released, err := readBaseline(baseline)
	if err != nil {
		return fmt.Errorf("reading the baseline %s: %w", baseline, err)
	}
	current, err := load(dir)
	if err != nil {
		return err
	}
	breaks := incompatibilities(released, current)
	if len(breaks) > 0 {
		slices.Sort(breaks)
		return fmt.Errorf("the Go API is incompatible with %s; keep the released names and mark them Deprecated:\n%s", baseline, strings.Join(breaks, "\n"))
	}
	if err := checkAdditions(additions, released, current); err != nil {
		return err
	}
	fmt.Printf("%d packages are compatible with %s\n", len(released.Packages), baseline)
	return nil
}
