// Package steps runs the steps of these programs, each within a time limit.
package steps

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

const (
	// overrun is how long a step may go on after its context has ended: enough to say what it has waited for.
	overrun = 5 * time.Second
	// stacksMax is how many bytes of the goroutines' stacks are printed.
	stacksMax = 1 << 20
)

// Run runs a step and prints its name. The program ends here if the step fails, and also if it does not return in time:
// some calls of the clients take no context, and may wait forever. Then the stacks of all goroutines show which call it
// is.
func Run(name string, limit time.Duration, step func(ctx context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	watchdog := time.AfterFunc(limit+overrun, func() {
		stacks := make([]byte, stacksMax)
		fmt.Fprintf(os.Stderr, "%s\n", stacks[:runtime.Stack(stacks, true)])
		Fail(name, fmt.Errorf("it has not returned after %v", limit+overrun))
	})
	defer watchdog.Stop()
	if err := step(ctx); err != nil {
		Fail(name, err)
	}
	fmt.Println("ok   ", name)
}

// Fail ends the program and names the step that failed.
func Fail(step string, err error) {
	fmt.Fprintln(os.Stderr, "FAIL ", step+":", err)
	os.Exit(1)
}
