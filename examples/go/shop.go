// Shop runs all its steps for three orders, or the one step that its argument names.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

var (
	kafkaServers = strings.Split(cmp.Or(os.Getenv("SHOP_KAFKA"), "127.0.0.1:9092"), ",")
	httpAddress  = cmp.Or(os.Getenv("SHOP_HTTP"), "http://127.0.0.1:9293")
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A second Ctrl-C ends the program at once.
	context.AfterFunc(ctx, stop)
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, chosen []string) error {
	names := []string{"publish", "ship", "bill", "pay", "invoice"}
	// A reader that runs alone goes on until Ctrl-C, as in a real service.
	limit := math.MaxInt
	if len(chosen) == 0 {
		chosen = names
		limit = len(orders)
	}
	steps := map[string]func() error{
		"publish": func() error { return publish(ctx) },
		"ship":    func() error { return ship(ctx, limit) },
		"bill":    func() error { return bill(ctx, limit) },
		"pay":     func() error { return pay(ctx) },
		"invoice": func() error { return invoice(ctx, limit) },
	}
	for _, name := range chosen {
		if steps[name] == nil {
			return fmt.Errorf("the steps are: %s", strings.Join(names, ", "))
		}
	}
	if err := createStreamsAndQueue(); err != nil {
		return err
	}
	for _, name := range chosen {
		if err := steps[name](); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func createStreamsAndQueue() error {
	for _, name := range []string{"shop-orders", "shop-payments", "shop-invoices"} {
		// With this setting, Liftbridge's tools put a key into the same partition as our client does.
		body := fmt.Sprintf(`{"name": %q, "partitions": 2, "settings": {"key-hash": "murmur2"}}`, name)
		if err := create("streams", body); err != nil {
			return err
		}
	}
	return create("queues", `{"name": "shop-billing", "streams": ["shop-orders"],
		"settings": {"tries": 3, "retry": "1s"}}`)
}

func create(path, body string) error {
	client := http.Client{Timeout: 30 * time.Second}
	url := httpAddress + "/v1/" + path
	response, err := client.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	// A conflict means that an earlier run has created it.
	if response.StatusCode < 300 || response.StatusCode == http.StatusConflict {
		return nil
	}
	reason, err := io.ReadAll(response.Body)
	return errors.Join(fmt.Errorf("%s: %s: %s", url, response.Status, reason), err)
}
