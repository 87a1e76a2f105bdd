package localdb

import (
	"os"
	"testing"
)

func TestStoredBallastIsDroppedOnlyWithAmpleSpace(t *testing.T) {
	db := &DB{dir: t.TempDir()}
	must(t, os.WriteFile(db.ballastPath(), make([]byte, ballastBytes), 0o600))
	db.dropStoredBallast(ballastBytes)
	if _, err := os.Stat(db.ballastPath()); err != nil {
		t.Errorf("a nearly full disk lost its ballast: %v", err)
	}
	db.dropStoredBallast(1 << 30)
	if _, err := os.Stat(db.ballastPath()); !os.IsNotExist(err) {
		t.Errorf("the stored ballast is still there: %v", err)
	}
}
