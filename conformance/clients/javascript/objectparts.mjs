// Helpers that write, read and describe objects.
import { createHash } from "node:crypto";

export const info = (i) => i && { name: i.name, description: i.description, size: i.size, chunks: i.chunks, digest: i.digest, deleted: i.deleted, revision: i.revision, options: i.options, metadata: i.metadata, isUpdate: i.isUpdate };
export const stream = (size, pieces) => new ReadableStream({
  start(c) {
    for (let i = 0; i < pieces; i++) c.enqueue(new Uint8Array(size / pieces).fill(i));
    c.close();
  },
});
export const read = async (result) => {
  const hash = createHash("sha256");
  let size = 0;
  for await (const piece of result.data) {
    hash.update(piece);
    size += piece.length;
  }
  return { size, sha256: hash.digest("base64url"), error: await result.error, info: info(result.info) };
};
