// Stands for your own code in app.ts.
export type Email = { to: string };

export async function sendEmail(email: Email) {
  if (!email.to.includes("@")) throw new Error(`${email.to} is no address`);
  console.log(`sent to ${email.to}`);
}

export async function makeInvoice(order: number) {
  console.log(`made the invoice for order ${order}`);
  return { order, total: 42 };
}

export async function cleanUp() {
  console.log("cleaned up");
}
