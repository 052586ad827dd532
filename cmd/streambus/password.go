package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// passwordSource adds a flag for the file with a new password. The result returns the password: from that file, else from the terminal,
// which asks twice and shows nothing, else from standard input. No flag takes a password itself: other users of the machine could read it.
func (a *app) passwordSource(c *cobra.Command) func(ctx context.Context) (string, error) {
	var file string
	c.Flags().StringVar(&file, "password-file", "", "password file, or - for standard input (the default if it is not a terminal)")
	return func(ctx context.Context) (string, error) { return a.readPassword(ctx, file) }
}

// readStdinPassword resolves --sasl-password-file -. A terminal asks once, and remains available to the command. Other input is consumed.
func (n *connection) readStdinPassword(c *cobra.Command, streams *stdio) (err error) {
	if n.sasl.PasswordFile != "-" || c.CommandPath() == "streambus profile add" { // which asks twice, because it stores the password
		return nil
	}
	if in, _ := streams.in.(*os.File); in != nil && cli.IsTerminal(in) {
		ctx, stop := interruptible()
		defer stop()
		n.sasl.Password, err = streams.readHidden(ctx, in, "SASL password: ")
	} else {
		n.sasl.Password, err = streams.readPassword(c.Context(), "-")
		streams.in = consumedInput{}
	}
	n.sasl.PasswordFile = ""
	if err == nil && n.sasl.Password == "" {
		err = usage(c, errors.New("no password on standard input"))
	}
	return err
}

// consumedInput replaces standard input after the password, so that a command that needs it fails instead of seeing empty input.
type consumedInput struct{}

var errInputConsumed = &operations.UsageError{Err: errors.New("this command reads standard input, so --sasl-password-file cannot be -: name a file, or set STREAMBUS_SASL_PASSWORD")}

func (consumedInput) Read([]byte) (int, error) { return 0, errInputConsumed }

// maxPasswordBytes bounds a password on standard input.
const maxPasswordBytes = 64 << 10

// readPassword reads a file or, for "" and "-", standard input. A terminal never echoes the password.
func (s stdio) readPassword(ctx context.Context, file string) (string, error) {
	var text []byte
	var err error
	switch in, _ := s.in.(*os.File); {
	case file != "" && file != "-":
		text, err = operations.ReadTextFile(file)
	case in != nil && cli.IsTerminal(in):
		return s.askPassword(ctx, in)
	default:
		limited := &io.LimitedReader{R: s.in, N: maxPasswordBytes + 1}
		if text, err = operations.ReadText(limited); limited.N == 0 {
			err = fmt.Errorf("standard input exceeds %s", operations.FormatBytes(maxPasswordBytes))
		}
	}
	if err != nil {
		return "", fmt.Errorf("password: %w", err)
	}
	return strings.TrimRight(string(text), "\r\n"), nil
}

func (s stdio) askPassword(ctx context.Context, terminal *os.File) (string, error) {
	first, err := s.readHidden(ctx, terminal, "Password: ")
	if err != nil {
		return "", err
	}
	second, err := s.readHidden(ctx, terminal, "Again: ")
	if err == nil && first != second {
		err = errors.New("the passwords do not match")
	}
	return first, err
}

// readHidden reads a line that the terminal does not show. The terminal shows what is typed again afterwards, also after an interrupt.
func (s stdio) readHidden(ctx context.Context, terminal *os.File, prompt string) (string, error) {
	fd := int(terminal.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", fmt.Errorf("password: %w", err)
	}
	var line []byte
	read := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(fd)
		read <- err
	}()
	// Wait until ReadPassword has turned the echo off. Otherwise a quick answer to the prompt would be shown, and an interrupt could restore
	// the terminal too early. A terminal without echo does not change, hence the limit.
	for range 1000 {
		if now, err := term.GetState(fd); err != nil || *now != *before || len(read) > 0 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	fmt.Fprint(s.err, prompt)
	defer fmt.Fprintln(s.err)
	select {
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(fd, before))
	case err := <-read:
		if err != nil {
			return "", fmt.Errorf("password: %w", err)
		}
		return string(line), nil
	}
}
