package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func writeHistory(t *testing.T, ops ...operation) string {
	t.Helper()
	var lines bytes.Buffer
	for _, op := range ops {
		if err := json.NewEncoder(&lines).Encode(op); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "history.jsonl")
	if err := os.WriteFile(path, lines.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func expectError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("expected an error with %q, got %v", text, err)
	}
}

func expectPicture(t *testing.T, path string, op operation) {
	t.Helper()
	if picture, err := os.ReadFile(path); !strings.Contains(string(picture), op.String()) {
		t.Errorf("no picture shows %v (error: %v)", op, err)
	}
}

func TestALegalHistoryPasses(t *testing.T) {
	path := writeHistory(t, asks(0, "a", granted, 10), asks(1000, "b", granted, 20))
	if err := checkFiles([]string{path}); err != nil {
		t.Error(err)
	}
}

func TestAViolationFailsAndLeavesAPicture(t *testing.T) {
	path := writeHistory(t, asks(0, "a", granted, 10), reads(10, 0))
	expectError(t, checkFiles([]string{path}), "not linearizable")
	expectPicture(t, filepath.Join(filepath.Dir(path), "history-r-lock.html"), reads(10, 0))
}

func TestATimeoutFailsAndLeavesAPicture(t *testing.T) {
	// The search must try each subset of the concurrent reads before it can reject the late one.
	ops := []operation{reads(100, 10)}
	for range 60 {
		ops = append(ops, reads(0, 0))
	}
	lock, _ := split(ops, &coverage{})
	picture := filepath.Join(t.TempDir(), "picture.html")
	expectError(t, lock.check(10*time.Millisecond, picture), "timed out")
	expectPicture(t, picture, ops[0])
}

func TestNothingToCheckFails(t *testing.T) {
	expectError(t, checkFiles(nil), "no histories")
	expectError(t, checkFile(writeHistory(t)), "proves too little")
	expectError(t, checkFile(writeHistory(t, asks(0, "a", unknown, 0))), "proves too little")
}

func TestAnInvalidOperationFails(t *testing.T) {
	expectError(t, checkFile(writeHistory(t, asks(0, "a", "shared", 10))), "no rule")
	expectError(t, checkFile(writeHistory(t, reads(10, 0).until(0))), "before its invocation")
}
