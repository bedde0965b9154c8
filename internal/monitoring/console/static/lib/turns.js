// Many requests, a few at a time. A browser has six connections to a server, and the other parts
// of the page need some of them.
const atOnce = 4;

// inTurns is Promise.all(list.map(work)) with few calls under way. None begins after one has failed.
export async function inTurns(list, work) {
  const results = [];
  let next = 0;
  await Promise.all(Array.from({ length: atOnce }, async () => {
    try {
      while (next < list.length) {
        const i = next++;
        results[i] = await work(list[i]);
      }
    } finally {
      next = list.length;
    }
  }));
  return results;
}
