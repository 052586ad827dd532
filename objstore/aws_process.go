package objstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

// credentialProcess is the command line of a profile's credential_process. The SDK's own provider needs a shell, which the container
// image lacks. It also gives the process the standard input, where `produce` has its records, and quotes its secret output in errors.
type credentialProcess string

// Retrieve implements aws.CredentialsProvider.
func (p credentialProcess) Retrieve(ctx context.Context) (aws.Credentials, error) {
	args, err := splitCommandLine(string(p))
	if err != nil {
		return aws.Credentials{}, fmt.Errorf("credential_process: %w", err)
	}
	if _, err := exec.LookPath(args[0]); err != nil && len(args) == 1 { // INI syntax allows quotes around the whole value
		args = strings.Fields(args[0])
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second // a child of the process may keep the output open
	out, err := cmd.Output()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return aws.Credentials{}, fmt.Errorf("credential_process: %w", err)
	}
	var r processcreds.CredentialProcessResponse
	if json.Unmarshal(out, &r) != nil {
		return aws.Credentials{}, errors.New("credential_process: the output is not the JSON of credentials")
	}
	return aws.Credentials{
		AccessKeyID: r.AccessKeyID, SecretAccessKey: r.SecretAccessKey, SessionToken: r.SessionToken,
		CanExpire: r.Expiration != nil, Expires: aws.ToTime(r.Expiration),
	}, nil
}

// splitCommandLine splits at white space, except within quotes or after a backslash. It expands nothing. The first word is never blank.
func splitCommandLine(line string) ([]string, error) {
	var words []string
	var word strings.Builder
	var quote rune
	inWord, escaped := false, false
	for _, c := range line + " " {
		switch {
		case escaped:
			word.WriteRune(c)
			escaped = false
		case c == '\\' && quote != '\'':
			escaped = true
			inWord = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
			inWord = true
		case quote != 0 || !unicode.IsSpace(c):
			word.WriteRune(c)
			inWord = true
		case inWord:
			words = append(words, word.String())
			word.Reset()
			inWord = false
		}
	}
	switch {
	case inWord:
		return nil, errors.New("the command ends within quotes or with a backslash")
	case len(words) == 0 || strings.TrimSpace(words[0]) == "":
		return nil, errors.New("the command is empty")
	}
	return words, nil
}
