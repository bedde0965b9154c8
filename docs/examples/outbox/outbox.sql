CREATE TABLE outbox (
  seq    bigint GENERATED ALWAYS AS IDENTITY,
  id     uuid NOT NULL DEFAULT gen_random_uuid(), -- unlike seq, unique among databases and restores
  queue  text NOT NULL,
  tenant text NOT NULL DEFAULT 'default',
  kind   text NOT NULL,
  data   json NOT NULL,
  due    timestamptz NOT NULL DEFAULT now(),      -- no relay takes the row before this time
  added  timestamptz NOT NULL DEFAULT now(),
  PRIMARY KEY (queue, seq)
);
