package operations

import (
	"strings"
	"testing"
)

func TestAClusterWithoutTokensIsAnError(t *testing.T) {
	if _, err := CreateToken(t.Context(), fake(t), CreateTokenOptions{}); err == nil || !strings.HasPrefix(err.Error(), "create token: ") {
		t.Errorf("got %v", err)
	}
}
