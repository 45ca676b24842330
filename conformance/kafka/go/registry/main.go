// franz-go's client makes its calls to an empty registry, or franz-go's registry for tests serves.
//
// Arguments: call URL | serve ADDRESS
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
)

const subject = "orders-value"

func main() {
	log.SetFlags(log.Lshortfile)
	if os.Args[1] == "serve" {
		listener := must(net.Listen("tcp", os.Args[2]))
		fmt.Println("ready")
		log.Fatal(http.Serve(listener, srfake.New().Handler()))
	}
	client, ctx := must(sr.NewClient(sr.URLs(os.Args[2]))), context.Background()
	registerAndFind(ctx, client)
	configure(ctx, client)
	remove(ctx, client)
}

func registerAndFind(ctx context.Context, client *sr.Client) {
	code := sr.Schema{Schema: `{"type":"fixed","name":"Code","size":4}`}
	order := sr.Schema{
		Schema:     `{"type":"record","name":"Order","fields":[{"name":"code","type":"Code"}]}`,
		References: []sr.SchemaReference{{Name: "Code", Subject: "shop/code", Version: 1}},
	}
	expect(must(client.CreateSchema(ctx, "shop/code", code)).ID, 1)
	created := must(client.CreateSchema(sr.WithParams(ctx, sr.Normalize), subject, order))
	expect([]any{created.Subject, created.Version, created.ID}, []any{subject, 1, 2})
	expect(must(client.RegisterSchema(ctx, subject, order, -1, -1)), 2)
	expect(must(client.LookupSchema(ctx, subject, order)).ID, 2)
	expect(must(client.SchemaByID(ctx, 2)).References, order.References)
	expect(must(client.SchemaByVersion(ctx, subject, -1)).ID, 2)
	expect(must(client.SchemaByGUID(ctx, created.GUID)).Schema.Schema, created.Schema.Schema)
	expect(must(client.SchemaTextByID(ctx, 2)), created.Schema.Schema)
	expect(must(client.SchemaTextByVersion(ctx, subject, 1)), created.Schema.Schema)
	expect(must(client.Subjects(ctx)), []string{subject, "shop/code"})
	expect(must(client.SubjectsByID(ctx, 2)), []string{subject})
	expect(must(client.SubjectVersions(ctx, subject)), []int{1})
	expect(must(client.SchemaVersionsByID(ctx, 2)), []sr.SubjectVersion{{Subject: subject, Version: 1}})
	expect(must(client.SchemaUsagesByID(ctx, 2))[0].Subject, subject)
	expect(must(client.SchemaReferences(ctx, "shop/code", 1))[0].ID, 2)
	expect(len(must(client.Schemas(ctx, subject))), 1)
	expect(len(must(client.AllSchemas(ctx))), 2)
	expect(len(must(client.SupportedTypes(ctx))), 3)
	expect(must(client.Contexts(ctx)), []string{"."})
	expect(must(client.CheckCompatibility(ctx, subject, -1, order)).Is, true)
	refused := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -2, code))
	expect([]bool{refused.Is, len(refused.Messages) > 0}, []bool{false, true})
	_, err := client.CreateSchema(ctx, subject, code)
	expect(codeOf(err), 40901)
}

func configure(ctx context.Context, client *sr.Client) {
	level := func(results []sr.CompatibilityResult) sr.CompatibilityLevel {
		return must(results[0].Level, results[0].Err)
	}
	mode := func(results []sr.ModeResult) sr.Mode { return must(results[0].Mode, results[0].Err) }
	expect(level(client.Compatibility(ctx)), sr.CompatBackward)
	expect(level(client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)), sr.CompatFull)
	expect(level(client.Compatibility(ctx, subject)), sr.CompatFull)
	level(client.ResetCompatibility(ctx, subject))
	expect(level(client.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)), sr.CompatBackward)
	expect(mode(client.Mode(ctx)), sr.ModeReadWrite)
	expect(mode(client.SetMode(ctx, sr.ModeImport, "old")), sr.ModeImport)
	expect(mode(client.Mode(ctx, "old")), sr.ModeImport)
	imported := must(client.CreateSchemaWithIDAndVersion(ctx, "old", sr.Schema{Schema: `"int"`}, 50, 7))
	expect([]int{imported.ID, imported.Version}, []int{50, 7})
	mode(client.ResetMode(ctx, "old"))
}

func remove(ctx context.Context, client *sr.Client) {
	expect(codeOf(client.DeleteSchema(ctx, "shop/code", 1, sr.SoftDelete)), 42206)
	expect(client.DeleteSchema(ctx, "old", 7, sr.SoftDelete), nil)
	expect(must(client.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), "old")), []int{7})
	expect(client.DeleteSchema(ctx, "old", 7, sr.HardDelete), nil)
	expect(must(client.DeleteSubject(ctx, subject, sr.SoftDelete)), []int{1})
	expect(must(client.DeleteSubject(ctx, subject, sr.HardDelete)), []int{1})
	_, err := client.SchemaByID(ctx, 2)
	expect(codeOf(err), 40403)
}

func codeOf(err error) any {
	if refusal := new(sr.ResponseError); errors.As(err, &refusal) {
		return refusal.ErrorCode
	}
	return err
}

func expect(seen, wanted any) {
	if fmt.Sprint(seen) != fmt.Sprint(wanted) {
		stop(fmt.Sprintf("expected %v, found %v", wanted, seen))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		stop(err.Error())
	}
	return value
}

// stop names the line that called its caller.
func stop(reason string) {
	_ = log.Output(3, reason)
	os.Exit(1)
}
