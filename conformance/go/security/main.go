// Command security runs one step of the unchanged Go client against a server with rules or quotas. The tests in
// conformance/security start the server and set its rules. The working directory holds the certificates.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"conformance/steps"
)

// stepTimeMax is reached only by a step that fails.
const stepTimeMax = 2 * time.Minute

var stepsByName = map[string]func(context.Context){
	"policy-file":       policyFile,
	"publish-in-turns":  publishInTurns,
	"cursors":           cursors,
	"basic":             basic,
	"denied-subscribe":  deniedSubscribe,
	"group":             groupRule,
	"slow-group":        slowGroup,
	"full-speed":        fullSpeed,
	"subscription-room": subscriptionRoom,
}

var stepName, address string

func main() {
	if len(os.Args) != 3 || stepsByName[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: security STEP ADDRESS")
		os.Exit(2)
	}
	stepName, address = os.Args[1], os.Args[2]
	steps.Run(stepName, stepTimeMax, func(ctx context.Context) error {
		stepsByName[stepName](ctx)
		return nil
	})
}

// certificateOf is the TLS configuration of the client with this common name.
func certificateOf(name string) *tls.Config {
	authority, err := os.ReadFile("ca.pem")
	check("read the authority", err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	certificate, err := tls.LoadX509KeyPair(name+".pem", name+".key")
	check("read the certificate", err)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}
}

// connect returns a client with a certificate. `ops` is a superuser.
func connect(name string) lift.Client {
	client, err := lift.Connect([]string{address}, lift.TLSConfig(certificateOf(name)))
	check("connect as "+name, err)
	return client
}

// newestOffset is -1 for a stream without messages.
func newestOffset(ctx context.Context, stream string) int64 {
	partition, err := connect("ops").FetchPartitionMetadata(ctx, stream, 0)
	check("look at "+stream, err)
	return partition.NewestOffset()
}

func ignore(*lift.Message, error) {}

// failure drops the result of a call.
func failure[T any](_ T, err error) error { return err }

// next waits for a value.
func next[T any](ctx context.Context, what string, values <-chan T) (value T) {
	select {
	case value = <-values:
	case <-ctx.Done():
		check("wait for "+what, ctx.Err())
	}
	return value
}

func check(what string, err error) {
	if err != nil {
		steps.Fail(stepName, fmt.Errorf("%s: %w", what, err))
	}
}

func require(holds bool, format string, values ...any) {
	if !holds {
		steps.Fail(stepName, fmt.Errorf(format, values...))
	}
}

// denial is the text of the Go server.
func denial(action, resource string) string {
	return fmt.Sprintf("The client is not authorized to call %s on resource %s", action, resource)
}

func requireStatus(err error, code codes.Code, text string) {
	require(status.Code(err) == code && strings.Contains(err.Error(), text), "got `%v`, expected %v with `%s`", err, code, text)
}

func requireDenied(err error, action, resource string) {
	requireStatus(err, codes.PermissionDenied, denial(action, resource))
}
