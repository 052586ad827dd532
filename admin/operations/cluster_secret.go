package operations

import "os"

// readClusterSecret does not decode a file, because nodes.ParseSecret must get the same bytes as on the nodes.
func (s SASL) readClusterSecret() ([]byte, error) {
	if s.Password == "" && s.PasswordFile != "" {
		return os.ReadFile(s.PasswordFile)
	}
	secret, err := s.ReadPassword()
	return []byte(secret), err
}
