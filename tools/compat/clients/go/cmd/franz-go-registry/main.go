// franz-go's sr package against the schema registry; see ../../../../src/registry.rs.
//
// The package frames records and leaves their encoding to its caller. All fields here are short
// strings, so the encodings are written out.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

var (
	bootstrap, url, kind, topic = os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	names                       = []string{"name", "city"}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func check(holds bool, what string) {
	if !holds {
		log.Fatal("failed: ", what)
	}
}

// schema has one field of each type, named from names.
func schema(types ...string) sr.Schema {
	var fields []string
	list := func(field func(name, fieldType string, number int) string) {
		for index, fieldType := range types {
			fields = append(fields, field(names[index], fieldType, index+1))
		}
	}
	switch kind {
	case "AVRO":
		defaults := map[string]string{"string": `""`, "double": "0"}
		list(func(name, fieldType string, _ int) string {
			return fmt.Sprintf(`{"name":%q,"type":%q,"default":%s}`, name, fieldType, defaults[fieldType])
		})
		return sr.Schema{Schema: `{"type":"record","name":"User","fields":[` + strings.Join(fields, ",") + "]}"}
	case "JSON":
		list(func(name, fieldType string, _ int) string {
			return fmt.Sprintf(`%q:{"type":%q}`, name, strings.Replace(fieldType, "double", "number", 1))
		})
		text := `{"type":"object","additionalProperties":false,"properties":{` + strings.Join(fields, ",") + "}}"
		return sr.Schema{Type: sr.TypeJSON, Schema: text}
	}
	list(func(name, fieldType string, number int) string {
		return fmt.Sprintf("%s %s = %d;", fieldType, name, number)
	})
	return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message User {` + strings.Join(fields, " ") + "}"}
}

func encode(values []string) []byte {
	var payload []byte
	object := map[string]string{}
	for index, value := range values {
		object[names[index]] = value
		if kind == "AVRO" {
			payload = append(payload, byte(len(value)*2))
		} else {
			payload = append(payload, byte((index+1)<<3|2), byte(len(value)))
		}
		payload = append(payload, value...)
	}
	if kind == "JSON" {
		return must(json.Marshal(object))
	}
	return payload
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	registry, subject := must(sr.NewClient(sr.URLs(url))), topic+"-value"
	level := registry.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatBackwardTransitive}, subject)[0]
	check(must(level.Level, level.Err) == sr.CompatBackwardTransitive, "the level is set")
	versions := []sr.SubjectSchema{
		must(registry.CreateSchema(ctx, subject, schema("string"))),
		must(registry.CreateSchema(ctx, subject, schema("string", "string"))),
	}
	check(versions[1].Version == 2, "the schema evolves")
	check(must(registry.LookupSchema(ctx, subject, schema("string"))).ID == versions[0].ID, "the lookup finds it")
	verdict := must(registry.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, schema("double")))
	check(!verdict.Is && len(verdict.Messages) > 0, "the check gives a reason")
	var rejection *sr.ResponseError
	_, err := registry.CreateSchema(ctx, subject, schema("double"))
	check(errors.As(err, &rejection) && rejection.StatusCode == 409, "an incompatible schema is rejected")

	client := must(kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ConsumeTopics(topic)))
	defer client.Close()
	var header sr.ConfluentHeader
	var index []int
	if kind == "PROTOBUF" {
		index = []int{0}
	}
	for at, values := range [][]string{{"ada"}, {"bob", "rome"}} {
		value := append(must(header.AppendEncode(nil, versions[at].ID, index)), encode(values)...)
		must(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).First())
		fetches := client.PollRecords(ctx, 1)
		id, payload, err := header.DecodeID(must(fetches.Records(), fetches.Err())[0].Value)
		check(err == nil && slices.Equal(payload[len(index):], encode(values)), "the record is read back")
		check(must(registry.SchemaByID(ctx, id)).Schema == versions[at].Schema.Schema, "its id resolves")
	}
	check(len(must(registry.Schemas(ctx, subject))) == 2, "the subject has two versions")
}
