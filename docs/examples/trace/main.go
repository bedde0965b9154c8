// This program carries a trace of OpenTelemetry from the adder of a job to its handler. "add" adds
// a job, and "work" runs jobs. Both print their spans.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"weir/jobs"
)

var tracer = otel.Tracer("jobs")

// traceAdd puts the context of its span into the job's headers.
func traceAdd(ctx context.Context, job *jobs.Adding, next func(context.Context) (jobs.Added, error)) (jobs.Added, error) {
	ctx, span := tracer.Start(ctx, "add "+job.Kind, trace.WithSpanKind(trace.SpanKindProducer))
	otel.GetTextMapPropagator().Inject(ctx, job.Headers)
	added, err := next(ctx)
	return added, end(span, err)
}

// traceRun gives each attempt a span, as a child of the adder's.
func traceRun(ctx context.Context, job *jobs.Job[[]byte], next func(context.Context) error) error {
	ctx = otel.GetTextMapPropagator().Extract(ctx, job.Headers())
	ctx, span := tracer.Start(ctx, "run "+job.Kind, trace.WithSpanKind(trace.SpanKindConsumer))
	return end(span, next(ctx))
}

func end(span trace.Span, err error) error {
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	}
	span.End()
	return err
}

const email jobs.Kind[string] = "email"

// send stands for your handler, whose own spans join the trace.
func send(ctx context.Context, job *jobs.Job[string]) error {
	_, span := tracer.Start(ctx, "smtp")
	defer span.End()
	fmt.Println("sent to", job.Data)
	return nil
}

func main() {
	if len(os.Args) != 2 || (os.Args[1] != "add" && os.Args[1] != "work") {
		log.Fatal("usage: trace add | trace work")
	}
	exporter, err := stdouttrace.New() // put your exporter here
	if err != nil {
		log.Fatal(err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter))
	otel.SetTracerProvider(provider)
	otel.SetTextMapPropagator(propagation.TraceContext{})
	if err := errors.Join(run(os.Args[1]), provider.Shutdown(context.Background())); err != nil {
		log.Fatal(err)
	}
}

func run(command string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"))
	if err != nil {
		return err
	}
	defer nc.Close()
	queue, err := jobs.Declare(ctx, nc, "mail", jobs.Settings{})
	if err != nil {
		return err
	}
	if command == "work" {
		return queue.Work(ctx, jobs.WorkOptions{Hook: traceRun}, email.Handle(send))
	}
	_, err = email.Add(ctx, queue.WithAddHook(traceAdd), "ada@example.com", jobs.AddOptions{})
	return err
}
