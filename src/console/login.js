/** The login form. The page asks for the password itself, because a browser sends a stored one to one node only. */
import { on } from './actions.js';
import { h } from './dom.js';
import { link, logIn } from './event_stream.js';
import { forgetPassword } from './request.js';

on('log-out', () => {
  forgetPassword();
  location.reload();
});

document.addEventListener('submit', (event) => {
  if (event.target instanceof HTMLFormElement && event.target.id === 'login') {
    event.preventDefault();
    const fields = new FormData(event.target);
    logIn(String(fields.get('user')) || 'default', String(fields.get('password')));
  }
});

/** Renders the login form, with the reason why the last attempt failed. */
export const loginForm = () =>
  h(
    'form',
    { id: 'login', class: 'empty', 'data-key': 'login' },
    h('h2', null, 'Log in to see the cluster'),
    h('p', null, 'Unless you have created other users, log in as default with the password from REQUIREPASS.'),
    // A redraw must not reset what the user has typed.
    h(
      'div',
      { 'data-keep': true },
      h('label', null, 'User', h('input', { name: 'user', placeholder: 'default', autocomplete: 'username', autocapitalize: 'none' })),
      h('label', null, 'Password', h('input', { name: 'password', type: 'password', autocomplete: 'current-password' })),
    ),
    h('p', { class: 'bad', role: 'alert' }, link.error),
    h('p', { class: 'buttons' }, h('button', { class: 'main' }, 'Log in')),
  );
