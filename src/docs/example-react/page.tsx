import { QueryClientProvider, useMutation } from '@tanstack/react-query';
import { useSubscription } from '@trpc/tanstack-react-query';
import { useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { client, queryClient, trpc } from './client.ts';

const ROOMS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
const user = new URLSearchParams(document.body.dataset.user);
const { origin } = document.body.dataset;
// Browsers offer `crypto.randomUUID` only over HTTPS and on the loopback address.
const newId = () => crypto.getRandomValues(new Uint32Array(4)).join('-');
// A finger needs 44 pixels.
const CONTROL = { minHeight: 44, maxWidth: '100%', margin: 2, boxSizing: 'border-box', font: 'inherit' } as const;
const ALERT = { color: '#b00020', fontWeight: 'bold' };
// The attribute `disabled` would take the focus from a button.
const disabledIf = (isDisabled: boolean) => ({
  'aria-disabled': isDisabled,
  style: { ...CONTROL, opacity: isDisabled ? 0.5 : 1 },
});

function Room({ room }: { room: number }) {
  const live = useSubscription(trpc.room.subscriptionOptions(room));
  const action = useMutation({ mutationFn: (send: (id: string) => Promise<unknown>) => send(newId()) });
  const [topic, setTopic] = useState('');
  const canBook = !action.isPending && topic.trim() !== '';
  const book = () => canBook && action.mutate((id) => client.book.mutate({ id, room, topic }));
  const release = () => action.isPending || action.mutate((id) => client.release.mutate({ id, room }));
  // A refusal concerns a booking, so it goes when the room becomes free.
  // biome-ignore lint/correctness/useExhaustiveDependencies: only a change of the room may clear the refusal
  useEffect(() => {
    if (live.data === null && action.isError) action.reset();
  }, [live.data]);

  if (live.status === 'error')
    return (
      <p>
        Room {room}: {live.error.message}
      </p>
    );
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        book();
      }}
    >
      <fieldset style={{ overflowWrap: 'anywhere' }}>
        <legend>Room {room}</legend>
        <p role="status">
          {live.data ? `${live.data.by}: ${live.data.topic}` : live.data === null && 'Free'}
          {live.status === 'connecting' && ' (connecting…)'}
        </p>
        <label>
          Topic{' '}
          <input style={CONTROL} maxLength={100} value={topic} onChange={(event) => setTopic(event.target.value)} />
        </label>
        <button type="submit" {...disabledIf(!canBook)}>
          Book
        </button>
        <button type="button" {...disabledIf(action.isPending)} onClick={release}>
          Release
        </button>
        {action.isPending && ' Waiting…'}
        <p role="alert" style={ALERT}>
          {action.error?.message}
        </p>
      </fieldset>
    </form>
  );
}

createRoot(document.getElementById('root')!).render(
  <QueryClientProvider client={queryClient}>
    <h1>Rooms of {user.get('team')}</h1>
    <p>You are signed in as {user.get('name')}.</p>
    {location.origin === origin ? (
      ROOMS.map((room) => <Room key={room} room={room} />)
    ) : (
      <p role="alert">
        The server accepts connections only from <a href={origin}>{origin}</a>.
      </p>
    )}
  </QueryClientProvider>,
);
