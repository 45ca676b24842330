package steps

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// runAlone is the variable that has TestMain run one step, since a step that fails ends its process.
const runAlone = "STEP"

func TestMain(m *testing.M) {
	switch os.Getenv(runAlone) {
	case "waits":
		Run("waits forever", time.Millisecond, func(context.Context) error { select {} })
	case "fails":
		Run("fails", time.Minute, func(context.Context) error { return errors.New("the reason") })
	case "passes":
		Run("passes", time.Minute, func(ctx context.Context) error { return ctx.Err() })
	default:
		os.Exit(m.Run())
	}
}

func TestStepsThatFailOrDoNotReturnEndTheProgramWithTheirName(t *testing.T) {
	for step, expected := range map[string]string{
		"waits":  "FAIL  waits forever: it has not returned after 5.001s",
		"fails":  "FAIL  fails: the reason",
		"passes": "ok    passes",
	} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			program := exec.Command(os.Args[0])
			program.Env = append(os.Environ(), runAlone+"="+step)
			output, err := program.CombinedOutput()
			if !strings.HasSuffix(string(output), expected+"\n") || (err == nil) != (step == "passes") {
				t.Errorf("%s, %v, expected `%s`", output, err, expected)
			}
		})
	}
}
