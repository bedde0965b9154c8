//go:build ignore

// Stands for your own code in app.go.
package main

import (
	"context"
	"fmt"
	"strings"
)

type Email struct {
	To string `json:"to"`
}

type Invoice struct {
	Order int `json:"order"`
	Total int `json:"total"`
}

func sendEmail(_ context.Context, email Email) error {
	if !strings.Contains(email.To, "@") {
		return fmt.Errorf("%s is no address", email.To)
	}
	fmt.Println("sent to", email.To)
	return nil
}

func makeInvoice(_ context.Context, order int) (Invoice, error) {
	fmt.Println("made the invoice for order", order)
	return Invoice{Order: order, Total: 42}, nil
}

func cleanUp(context.Context) error {
	fmt.Println("cleaned up")
	return nil
}
