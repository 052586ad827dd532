package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// openTerminal returns both ends of a new terminal: what the user has, and what the program has.
func openTerminal(t *testing.T) (user, program *os.File) {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminal can be made here: %v", err)
	}
	t.Cleanup(func() { user.Close() })
	number, err := unix.IoctlGetInt(int(user.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return user, program
}

func echoes(t *testing.T, terminal *os.File) bool {
	t.Helper()
	state, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	return state.Lflag&unix.ECHO != 0
}

// prompts types an answer when the terminal has been asked and hides it.
type prompts struct {
	t             *testing.T
	user, program *os.File
	answers       []string
}

func (p *prompts) Write(text []byte) (int, error) {
	if strings.HasSuffix(string(text), ": ") && len(p.answers) > 0 {
		if echoes(p.t, p.program) {
			p.t.Errorf("the terminal shows the answer to %q", text)
		}
		_, err := p.user.WriteString(p.answers[0] + "\n")
		p.answers = p.answers[1:]
		return len(text), err
	}
	return len(text), nil
}

func TestATerminalIsAskedTwiceAndShowsNoPassword(t *testing.T) {
	t.Setenv("TERM", "dumb")
	for want, answers := range map[string][]string{"secret": {"secret", "secret"}, "the passwords do not match": {"secret", "secrte"}} {
		user, program := openTerminal(t)
		a := &app{stdio: stdio{in: program, out: &bytes.Buffer{}, err: &prompts{t, user, program, answers}}}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		got, err := a.passwordSource(&cobra.Command{})(ctx)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if !echoes(t, program) {
			t.Error("the terminal stays silent")
		}
	}
}

func TestATerminalShowsWhatIsTypedAfterAnInterrupt(t *testing.T) {
	user, program := openTerminal(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	a := &app{stdio: stdio{err: &prompts{t: t, user: user, program: program}}}
	if _, err := a.readHidden(ctx, program, "Password: "); !errors.Is(err, context.Canceled) || !echoes(t, program) {
		t.Errorf("%v", err)
	}
	if _, err := user.WriteString("\n"); err != nil { // ends the read that is left
		t.Error(err)
	}
}

func TestPasswordSources(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	in := strings.NewReader(strings.Repeat("x", maxPasswordBytes+1))
	a := &app{stdio: stdio{in: in}}
	if got, err := a.readPassword(t.Context(), file); got != "secret" || in.Len() != maxPasswordBytes+1 {
		t.Errorf("from a file: %q, %v; %d bytes of standard input are left", got, err, in.Len())
	}
	if _, err := a.readPassword(t.Context(), "-"); err == nil {
		t.Error("an oversized password was truncated")
	}
	user, program := openTerminal(t)
	a = &app{stdio: stdio{in: program, err: &prompts{t, user, program, []string{"a\tß", "a\tß"}}}}
	if got, err := a.readPassword(t.Context(), "-"); got != "a\tß" {
		t.Errorf("from a terminal: %q, %v", got, err)
	}
}
