// Stands for your own code in app.ts.
export type Email = { to: string };

export async function sendEmail(email: Email) {
  console.log(`sent to ${email.to}`);
}

export async function makeInvoice(order: number) {
  return { order, total: 42 };
}

export async function cleanUp() {
  console.log("cleaned up");
}
