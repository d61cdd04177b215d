import { combineMachines, defineMachine, refusal } from 'synod';

type Booking = { by: string; topic: string };

// A command that asks for what is already so succeeds, so a double click is one action.
const room = defineMachine({
  state: 'store',
  apply: {
    book(state, { by, topic }: Booking) {
      const booking = state.get<Booking>('booking');
      if (booking?.by === by && booking.topic === topic) return;
      if (booking) throw refusal('TAKEN', `${booking.by} had already booked this room.`);
      state.put('booking', { by, topic });
    },
    release(state, { by }: { by: string }) {
      const booking = state.get<Booking>('booking');
      if (booking && booking.by !== by) throw refusal('NOT_YOURS', `The booking was ${booking.by}'s.`);
      state.delete('booking');
    },
  },
  // A free room is `null`, because JSON has no `undefined`.
  query: (state) => state.get<Booking>('booking') ?? null,
});

export default combineMachines({ name: 'rooms', version: 1, transactions: 'partitioned', kinds: { 'room:': room } });
