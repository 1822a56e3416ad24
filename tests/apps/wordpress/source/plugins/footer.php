<?php
// Plugin Name: Footer
add_action('wp_footer', fn() => print '<p>release 1</p>');
