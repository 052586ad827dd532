package objstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/google/shlex"
)

// credentialProcess is the command line of a profile's credential_process. The SDK's own provider needs a shell, which the container
// image lacks. It also gives the process the standard input, where `produce` has its records, and quotes its secret output in errors.
type credentialProcess string

// Retrieve implements aws.CredentialsProvider.
func (p credentialProcess) Retrieve(ctx context.Context) (aws.Credentials, error) {
	args, err := shlex.Split(string(p))
	switch {
	case err != nil:
		return aws.Credentials{}, errors.New("credential_process: the command ends within quotes or with a backslash")
	case len(args) == 0:
		return aws.Credentials{}, errors.New("credential_process: the command is empty")
	}
	if _, err := exec.LookPath(args[0]); err != nil && strings.Contains(args[0], " ") { // the error might quote secret arguments
		return aws.Credentials{}, errors.New("credential_process: no such program; quote only a path or an argument, not the whole command")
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
