package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
)

// errUnconfirmed ends a command whose question was not answered with yes.
var errUnconfirmed = errors.New("nothing was changed: answer y, or pass --yes")

// confirm asks on standard error and reads the answer from standard input.
func confirm(ctx context.Context, streams stdio, question string) error {
	fmt.Fprintf(streams.err, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(streams.in).ReadString('\n') // the end of the input is a no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(streams.err)
		return errUnconfirmed
	case text := <-answer:
		if text != "y" && text != "yes" {
			return errUnconfirmed
		}
		return nil
	}
}
